using System.Text.Json;
using Colo.Contracts;
using Colo.Control.Tests.Planning;

namespace Colo.Control.Tests.Api;

public sealed class ReplicaSettingsTests
{
    private static readonly ReplicatedVolumeSpec Spec = Given.Spec() with
    {
        Buffer = new() { Medium = BufferMedium.Disk, SizeLimit = new ByteQuantity(5 << 20) },
        Resync = new() { MaxBytesPerSecond = long.MaxValue },
        Verify = new() { Interval = default },
    };

    [Fact]
    public void The_agent_reads_the_sections_that_the_operator_sent()
    {
        ReplicaSettings read = ReplicaSettings.Parse(ReplicaSettings.Of(Spec).Json);

        (read.Buffer, read.Checkpoint, read.Resync, read.Verify).ShouldBe((Spec.Buffer, Spec.Checkpoint, Spec.Resync, Spec.Verify));
    }

    [Fact]
    public void An_invalid_spec_is_sent_with_the_nearest_allowed_values_so_that_it_cannot_block_a_failover()
    {
        ReplicatedVolumeSpec invalid = Spec with
        {
            Buffer = new() { SizeLimit = ByteQuantity.FromGibibytes(65) },
            Verify = new() { Interval = Duration.FromSeconds(1) },
        };

        ReplicaSettings read = ReplicaSettings.Parse(ReplicaSettings.Of(invalid).Json);

        (read.Buffer.SizeLimit, read.Verify.Interval).ShouldBe((ByteQuantity.FromGibibytes(64), Duration.FromSeconds(60)));
    }

    [Theory]
    [InlineData("""{"resync": {"maxBytesPerSecond": -1}}""", "resync.maxBytesPerSecond must be 0 (no limit) or more")]
    [InlineData("""{"buffer": {"medium": 7}}""", "buffer.medium '7' is not one of Memory, Disk")]
    [InlineData("""{"buffer": {"onFull": "Unspecified"}}""", "buffer.onFull")]
    [InlineData("""{"buffer": []}""", "buffer must be an object")]
    [InlineData("""{"buffer": {"medium": "\ud800"}}""", "UTF-16")]
    [InlineData("""{"a": [[[[[[[[[]]]]]]]]]}""", "depth")]
    [InlineData("null", "Object")]
    public void The_agent_rejects_invalid_settings(string json, string message) =>
        Should.Throw<JsonException>(() => ReplicaSettings.Parse(json)).Message.ShouldContain(message);

    [Fact]
    public void The_agent_rejects_settings_that_would_not_fit_its_state_file() =>
        Should.Throw<JsonException>(() => ReplicaSettings.Parse($$"""{"a": "{{new string('x', 4096)}}"}""")).Message
            .ShouldContain("at most");

    [Fact]
    public void Settings_of_another_version_get_defaults_and_are_stored_with_their_unknown_fields()
    {
        const string Json = """{"resync": {"maxBytesPerSecond": 5, "future": 1}, "future": {}}""";
        ReplicaSettings read = ReplicaSettings.Parse(Json);

        (read.Resync.MaxBytesPerSecond, read.Buffer).ShouldBe((5, new BufferSpec()));
        JsonSerializer.Serialize(read).ShouldBe(Json);
        JsonSerializer.Deserialize<ReplicaSettings>(Json).ShouldBe(read);
    }

    [Fact]
    public void A_stored_value_that_this_version_rejects_does_not_keep_a_replica_from_opening() =>
        JsonSerializer.Deserialize<ReplicaSettings>("""{"buffer": {"medium": "Future"}}""")!.Buffer.ShouldBe(new BufferSpec());

    [Fact]
    public void Changed_settings_are_sent_to_the_primary_until_it_reports_their_hash()
    {
        ActionsFor("").ShouldBe([new VolumeAction.ApplySettings("node-a", 7)]);
        ActionsFor(ReplicaSettings.Of(Spec with { Verify = new() }).Hash).ShouldBe([new VolumeAction.ApplySettings("node-a", 7)]);
        ActionsFor(ReplicaSettings.Of(Spec).Hash).ShouldBeEmpty();

        static IEnumerable<VolumeAction> ActionsFor(string hash) =>
            Given.Plan(Given.Record(), Given.Primary() with { SettingsHash = hash }, Given.Secondary(), Spec).Actions;
    }
}
