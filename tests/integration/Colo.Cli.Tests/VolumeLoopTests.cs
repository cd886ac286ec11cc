using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>Single reconciles of a volume whose agents are unreachable.</summary>
public sealed class VolumeLoopTests : IDisposable
{
    private readonly TempDirectory directory = new();
    private readonly Clock time = new();
    private readonly LocalLayout layout;
    private readonly VolumeRecordFile records;
    private readonly VolumeLoop loop;
    private VolumeIntent saved = VolumeIntent.None;
    private bool isFull;

    public VolumeLoopTests()
    {
        layout = new(directory.File("colo"));
        records = new(layout.Records, "v");
        loop = NewLoop(VolumeIntent.None);
    }

    public void Dispose() => directory.Dispose();

    [Fact]
    public async Task Without_a_record_a_plain_failover_is_refused_and_a_forced_one_expires()
    {
        await StartAsync(SecondaryState.InSync);
        records.Delete();

        Task<SettledRequest> plain = FailOverAsync(new(1));
        await ReconcileAsync();
        saved.Failover.ShouldBeNull();
        (await plain).Message.ShouldContain("only a forced failover");

        Task<SettledRequest> forced = FailOverAsync(new(1, null, "v", AcceptDataLoss: true));
        await ReconcileAsync();
        saved.Failover.ShouldNotBeNull();
        time.Now += VolumeIntent.RequestLifetime * 2;
        await ReconcileAsync();
        saved.Failover.ShouldBeNull();
        (await forced).Message.ShouldContain("expired");
    }

    [Fact]
    public async Task A_forced_failover_replaces_a_pending_request_and_is_refused_if_it_names_a_future_term()
    {
        await StartAsync(SecondaryState.InSync);
        Task<SettledRequest> resync = loop.RequestAsync(VolumeRequest.Resync("b"), null, CancellationToken.None);

        Task<SettledRequest> forced = FailOverAsync(new(2, null, "v", AcceptDataLoss: true));
        await ReconcileAsync();

        saved.ShouldBe(new VolumeIntent { RequestedAt = time.Now });
        (await resync).Message.ShouldContain("replaced");
        (await forced).Message.ShouldContain("the current term is 1");
    }

    [Fact]
    public async Task On_a_full_file_system_a_new_request_is_refused_and_an_ended_one_is_saved_later()
    {
        await StartAsync(SecondaryState.InSync);
        records.Delete();
        Task<SettledRequest> plain = FailOverAsync(new(1));
        isFull = true;

        (await FailOverAsync(new(1, null, "v", AcceptDataLoss: true))).Message.ShouldContain("could not be saved");
        await ReconcileAsync();
        (await plain).Message.ShouldContain("only a forced failover");

        isFull = false;
        await ReconcileAsync();
        saved.Failover.ShouldBeNull();
    }

    [Fact]
    public async Task A_failover_replaces_a_switchover_that_has_changed_the_record()
    {
        VolumeRecord first = await StartAsync(SecondaryState.InSync);
        Task<SettledRequest> switchover = loop.RequestAsync(VolumeRequest.SwitchOver("b"), null, CancellationToken.None);
        records.TryReplace(first, first.TakenOver("b", SecondaryState.InSync));
        await ReconcileAsync();

        _ = FailOverAsync(new(2));

        saved.ShouldBe(new VolumeIntent { Failover = new(2), RequestedAt = time.Now });
        (await switchover).Message.ShouldContain("replaced");
    }

    [Fact]
    public async Task Another_request_does_not_renew_a_failover_that_a_killed_loop_left_behind()
    {
        VolumeIntent left = new() { Failover = new(1), RequestedAt = time.Now };
        VolumeRecord first = await StartAsync(SecondaryState.InSync);
        records.TryReplace(first, first.TakenOver("b", SecondaryState.Stale));
        VolumeLoop restarted = NewLoop(left);
        await restarted.ReconcileAsync(CancellationToken.None);

        Task<SettledRequest> verify = restarted.RequestAsync(VolumeRequest.Verify(), null, CancellationToken.None);

        saved.ShouldBe(VolumeIntent.None);
        (await verify).Message.ShouldBe("a failover of disk is in progress");
    }

    [Fact]
    public async Task The_status_for_a_request_has_the_term_of_the_record()
    {
        Task<VolumeLoop> observed = loop.ObservedAsync(CancellationToken.None);
        observed.IsCompleted.ShouldBeFalse();

        await StartAsync(SecondaryState.InSync);

        (await observed).Latest.Status!.Term.ShouldBe(1);
    }

    [Fact]
    public async Task The_record_of_another_volume_is_replaced()
    {
        VolumeRecord first = await StartAsync(SecondaryState.Stale);
        VolumeRecordFile other = new(directory.File("other"), "w");
        other.TryCreate(new("w", 5, "b", "a", SecondaryState.InSync));
        File.Copy(other.Path, records.Path, overwrite: true);

        await ReconcileAsync();

        records.Read().ShouldBe(first with { Revision = 2 });
    }

    [Theory]
    [InlineData("\"term\": 1", "\"term\": 7", true)]
    [InlineData("}", "", true)]
    [InlineData("\"format\": 2", "\"format\": 3", false)]
    public async Task A_damaged_record_is_rebuilt_but_a_newer_format_is_kept(string before, string after, bool isRebuilt)
    {
        VolumeRecord first = await StartAsync(SecondaryState.Stale);
        string changed = (await File.ReadAllTextAsync(records.Path)).Replace(before, after, StringComparison.Ordinal);
        await File.WriteAllTextAsync(records.Path, changed);

        await ReconcileAsync();

        if (isRebuilt)
        {
            records.Read().ShouldBe(first with { Revision = 2 });
        }
        else
        {
            (await File.ReadAllTextAsync(records.Path)).ShouldBe(changed);
        }
    }

    private VolumeLoop NewLoop(VolumeIntent intent)
    {
        ReplicatedVolume manifest = new()
        {
            Metadata = new ObjectMetadata { Name = "disk" },
            Spec = new ReplicatedVolumeSpec { Size = ByteQuantity.FromGibibytes(1) },
        };
        PolledAgents agents = new(new Dictionary<string, AgentConnection>(), time);
        return new(layout, new("v", manifest, intent), agents, Save, time, new FullLog()) { SaveHolders = _ => { } };
    }

    private async Task<VolumeRecord> StartAsync(SecondaryState state)
    {
        VolumeRecord first = records.TryCreate(new("v", 1, "a", "b", state, recordId: "r", initialized: true)).Current!;
        await ReconcileAsync();
        return first;
    }

    private Task<VolumeOutcome> ReconcileAsync() => loop.ReconcileAsync(CancellationToken.None);

    private Task<SettledRequest> FailOverAsync(FailoverRequest request) =>
        loop.RequestAsync(new(RequestVerb.Failover, "", request), null, CancellationToken.None);

    private void Save(VolumeIntent intent) => saved = isFull ? throw new IOException("No space left on device") : intent;

    private sealed class FullLog : StringWriter
    {
        public override void Flush() => throw new IOException("No space left on device");
    }

    private sealed class Clock : TimeProvider
    {
        public DateTimeOffset Now { get; set; } = DateTimeOffset.UnixEpoch;

        public override DateTimeOffset GetUtcNow() => Now;
    }
}
