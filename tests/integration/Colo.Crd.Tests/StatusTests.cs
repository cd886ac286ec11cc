using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;
using Colo.Operator.Volumes.Status;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Crd.Tests;

public sealed class StatusTests(CrdFixture crd)
{
    private static readonly DateTimeOffset SomeTimeAgo = DateTimeOffset.UtcNow - TimeSpan.FromMinutes(2);

    private static readonly ReplicatedVolumeStatus Full = new()
    {
        Phase = VolumePhase.Protected,
        Message = "both copies hold every write",
        Term = 7,
        CurrentPrimary = "node-a",
        TargetPrimary = "node-a",
        CurrentSecondary = "node-b",
        SecondaryState = SecondaryState.InSync,
        RecordRevision = 12,
        RecordId = "5f1e",
        Size = ByteQuantity.FromGibibytes(1),
        Consumers = [new("node-c", 11, ConsumerAccess.Exclusive)],
        Initialized = true,
        Replicas =
        [
            new()
            {
                Node = "node-a",
                Role = Role.Primary,
                State = "Running",
                Online = true,
                InSync = true,
                Term = 7,
                GenerationID = "g1",
                LastSeen = SomeTimeAgo,
            },
            new() { Node = "node-b", Role = Role.Secondary, State = "", Error = "" },
        ],
        Endpoint = new() { Unix = "/run/colo/sockets/u", Tcp = "10.0.0.1:9542", Uri = "nbd://10.0.0.1:9542/vms/disk" },
        Checkpoint = new()
        {
            Sequence = 3,
            LastTime = SomeTimeAgo,
            LastPause = new Duration(TimeSpan.FromMilliseconds(1.25)),
            BufferedBytes = new ByteQuantity(12345),
        },
        Buffer = new() { Used = new ByteQuantity(12345), Limit = new ByteQuantity(long.MaxValue) },
        Resync = new() { Percent = 33.3, BytesRemaining = ByteQuantity.FromGibibytes(1), EstimatedFinish = SomeTimeAgo },
        LastRequest = new() { Verb = "switchover", Outcome = RequestOutcome.Refused, Message = "node-c holds no copy", Time = SomeTimeAgo },
        Errors = [new() { Node = "node-b", Number = 1, Name = "PrimaryWrite", Message = "" }],
        Conditions =
        [
            new()
            {
                Type = ConditionType.Ready,
                Status = "True",
                Reason = "Served",
                LastTransitionTime = SomeTimeAgo,
                ObservedGeneration = 1,
            },
            new() { Type = ConditionType.Degraded, Status = "Unknown", Reason = "NotSeen" },
        ],
        LastUpdateTime = SomeTimeAgo - TimeSpan.FromHours(10),
        ObservedGeneration = 1,
    };

    [Fact]
    public async Task Status_is_written_apart_from_the_spec_and_keeps_every_field()
    {
        string space = await NewVolumeAsync();
        KubeAnswer before = await crd.GetAsync(space, "disk");

        // A write to the object ignores the status. A write to /status ignores the spec.
        await crd.PatchAsync(space, "disk", """{"status": {"phase": "Faulted"}, "spec": {"failover": {"policy": "Manual"}}}""");
        KubeAnswer written = await WriteStatusAsync(space, Full);
        await crd.PatchAsync(space, "disk", """{"spec": {"failover": {"policy": "Automatic"}}}""", "/status");
        KubeAnswer after = await crd.GetAsync(space, "disk");

        written.IsSuccess.ShouldBeTrue(written.Body.ToJsonString());
        after.Body["spec"]!["failover"]!["policy"]!.GetValue<string>().ShouldBe("Manual");
        (Generation(after) - Generation(before)).ShouldBe(1, "only a change of the spec is a generation");
        JsonNode.DeepEquals(after.Body["status"], JsonSerializer.SerializeToNode(Full, VolumeDocument.JsonOptions))
            .ShouldBeTrue(after.Body["status"]!.ToJsonString());
        VolumeDocument.ToJson(after.Body.Deserialize<ReplicatedVolume>(VolumeDocument.JsonOptions)!.Status)
            .ShouldBe(VolumeDocument.ToJson(Full));
    }

    [Fact]
    public async Task A_status_with_only_initial_values_is_accepted()
    {
        string space = await NewVolumeAsync();
        KubeAnswer written = await WriteStatusAsync(space, new ReplicatedVolumeStatus());
        written.IsSuccess.ShouldBeTrue(written.Body.ToJsonString());
    }

    [Fact]
    public async Task Get_shows_every_column_with_its_value()
    {
        string space = await NewVolumeAsync();
        (await WriteStatusAsync(space, Full with { CopiesInSync = 1 })).IsSuccess.ShouldBeTrue();
        string[] lines = (await crd.Admin.OutputAsync("get", "rvol", "-n", space)).TrimEnd().Split('\n');
        Cells(lines[0]).ShouldBe(["NAME", "UPDATED", "PHASE", "PRIMARY", "SECONDARY", "SYNC", "COPIES", "WANTED", "CHECKPOINT", "SIZE", "AGE"]);
        string[] row = Cells(lines[1]);
        row[..8].ShouldBe(["disk", "10h", "Protected", "node-a", "node-b", "InSync", "1", "2"]);
        row[8].ShouldMatch("^[0-9]+m[0-9]*s?$");
        row[9].ShouldBe("1Gi");
        row[10].ShouldMatch("^[0-9]+[sm]");

        string[] wide = (await crd.Admin.OutputAsync("get", "rvol", "-n", space, "-o", "wide")).TrimEnd().Split('\n');
        Cells(wide[0])[11..].ShouldBe(["MODE", "POOL", "TERM", "MESSAGE"]);
        Cells(wide[1])[11..14].ShouldBe(["HighAvailability", "default", "7"]);
        wide[1].TrimEnd().ShouldEndWith(Full.Message);
    }

    [Fact]
    public async Task An_unchanged_status_gets_a_new_update_time_after_one_to_two_minutes()
    {
        ObjectKey key = new(await NewVolumeAsync(), "disk");
        FakeTimeProvider time = new();
        using k8s.Kubernetes api = KubernetesConnection.Open(Kubeconfig.Find(crd.Server.AdminKubeconfig));
        ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type);

        // A Pending status needs no agents, and causes no Events or metrics.
        VolumeSessions sessions = new(api, agents: null!, cluster: null!, new(), time, NullLogger<VolumeSessions>.Instance);
        StatusPublisher publisher = new(api, sessions, events: null!, metrics: null!, time, NullLogger<StatusPublisher>.Instance);

        (await PublishAfterAsync(0)).ShouldBe(time.Start);
        (await PublishAfterAsync(59)).ShouldBe(time.Start);
        (await PublishAfterAsync(61)).ShouldBe(time.Start.AddMinutes(2));
        (await PublishAfterAsync(59)).ShouldBe(time.Start.AddMinutes(2));

        async Task<DateTimeOffset?> PublishAfterAsync(int seconds)
        {
            time.Advance(TimeSpan.FromSeconds(seconds));
            Resource<ReplicatedVolume> volume = await volumes.GetAsync(key, CancellationToken.None);
            VolumeSession session = sessions.Of(volume);
            session.Begin(volume);
            await publisher.PublishAsync(session, new() { Phase = VolumePhase.Pending }, plan: null, CancellationToken.None);
            return (await volumes.GetAsync(key, CancellationToken.None)).Value.Status?.LastUpdateTime;
        }
    }

    [Fact]
    public async Task Each_column_s_JSONPath_prints_a_value_by_itself()
    {
        string space = await NewVolumeAsync();
        await WriteStatusAsync(space, Full);
        JsonNode version = Operator.Crd.CustomResource.Volume.ToJson()["spec"]!["versions"]![0]!;
        foreach (JsonNode? column in version["additionalPrinterColumns"]!.AsArray())
        {
            (await crd.Admin.OutputAsync("get", "rvol", "disk", "-n", space, "-o", $"jsonpath={{{column!["jsonPath"]}}}")).Trim()
                .ShouldNotBeEmpty((string?)column["name"]);
        }
    }

    [Fact]
    public async Task Wait_returns_when_the_condition_becomes_true()
    {
        string space = await NewVolumeAsync();
        await WriteConditionAsync(space, "False");
        (await crd.Admin.RunAsync("wait", "--for=condition=Protected", "rvol/disk", "-n", space, "--timeout=1s")).ExitCode.ShouldNotBe(0);
        Task<ToolResult> waiting = crd.Admin.RunAsync("wait", "--for=condition=Protected", "rvol/disk", "-n", space, "--timeout=60s");
        await WriteConditionAsync(space, "True");
        (await waiting).EnsureSuccess().ShouldContain("condition met");
    }

    [Theory]
    [InlineData("{'phase': 'Fine'}", "status.phase: Unsupported value")]
    [InlineData("{'conditions': [{'type': 'Ready', 'status': 'Maybe', 'reason': 'x'}]}", "status.conditions.status: Unsupported value")]
    [InlineData("{'conditions': [{'type': 'Ready', 'status': 'True'}]}", "status.conditions.reason: Required value")]
    [InlineData("{'replicas': [{'role': 'Primary'}]}", "status.replicas.node: Required value")]
    [InlineData("{'checkpoint': {'lastTime': 'noon'}}", "status.checkpoint.lastTime: Invalid value: \"noon\"")]
    public async Task A_status_that_no_operator_writes_is_refused(string status, string says)
    {
        string space = await NewVolumeAsync();
        KubeAnswer answer = await crd.PatchAsync(space, "disk", $"{{\"status\": {status.Replace('\'', '"')}}}", "/status");
        answer.IsSuccess.ShouldBeFalse();

        // The server also names the index in the list.
        answer.Causes.ShouldContain(
            c => c.Replace("[0]", "", StringComparison.Ordinal).StartsWith(says, StringComparison.Ordinal), answer.Body.ToJsonString());
    }

    private async Task<string> NewVolumeAsync()
    {
        string space = await crd.NewNamespaceAsync();
        (await crd.CreateAsync(space, Given.Volume("{'size': '1Gi'}"))).IsSuccess.ShouldBeTrue();
        return space;
    }

    private Task<KubeAnswer> WriteStatusAsync(string space, ReplicatedVolumeStatus status) =>
        crd.PatchAsync(
            space, "disk",
            new JsonObject { ["status"] = JsonSerializer.SerializeToNode(status, VolumeDocument.JsonOptions) }.ToJsonString(), "/status");

    private Task WriteConditionAsync(string space, string holds) =>
        WriteStatusAsync(space, Full with { Conditions = [new() { Type = ConditionType.Protected, Status = holds, Reason = "Test" }] });

    private static long Generation(KubeAnswer answer) => answer.Body["metadata"]!["generation"]!.GetValue<long>();

    private static string[] Cells(string line) => line.Split(' ', StringSplitOptions.RemoveEmptyEntries);
}
