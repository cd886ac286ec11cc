using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.CsiNode.Tests;

/// <summary>The freeze of a claim's filesystem for a snapshot.</summary>
[Trait("Run", "rare")]
public sealed class FreezeTests(AgentCluster cluster) : IClassFixture<AgentCluster>
{
    private const string Snapshots = "replicatedvolumesnapshots";

    [Fact, Trait("Sample", "ci")]
    public async Task Only_a_frozen_snapshot_has_a_clean_filesystem()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        (await TakeAsync(claim, "unused", "Required")).ShouldBe("Stopped");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");

        (await TakeAsync(claim, "plain", "Never")).ShouldBeNull();
        (await TakeAsync(claim, "frozen", "Required")).ShouldBe("Frozen");

        await claim.WriteAsync("thawed");
        (await SuperblockAsync(claim, "plain")).ShouldContain("needs_recovery");
        (await SuperblockAsync(claim, "frozen")).ShouldNotContain("needs_recovery");
    }

    [Fact]
    public async Task A_block_claim_is_only_crash_consistent()
    {
        Claim claim = await cluster.CreateAsync("block");
        await claim.StartPodAsync();

        (await TakeAsync(claim, "raw", "IfPossible")).ShouldBe("CrashConsistent");
    }

    [Theory]
    [InlineData("ext4", false, false)]
    [InlineData("xfs", true, false)]
    [InlineData("ext4", false, true)]
    [InlineData("ext4", true, true)]
    public async Task The_pod_writes_again_whatever_dies_during_a_freeze(string kind, bool killsAgent, bool killsProgram)
    {
        Claim claim = await cluster.CreateAsync(kind);
        await claim.StartPodAsync();
        string uid = await UidAsync(claim);
        (await AwaitAsync(uid, 1, ends: false)).State.ShouldBe(FreezeState.Frozen);
        (await cluster.Node.TryRunAsync($"fsfreeze --freeze {claim.Target()}")).Error.ShouldContain("busy");

        await (killsAgent ? cluster.Agent.KillAsync() : Task.CompletedTask);
        if (killsProgram)
        {
            (await Tool.RunAsync("pkill", "-KILL", "-f", $"{cluster.Node.Options.RunDirectory}/keeper/freezes/{uid}")).EnsureSuccess();
        }

        await (killsAgent ? cluster.Agent.StartAsync() : Task.CompletedTask);

        await claim.WriteAsync("thawed");
        (await AwaitAsync(uid, 1, ends: true)).State.ShouldBe(FreezeState.Failed);
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task A_new_freeze_replaces_one_that_was_given_up()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        string uid = await UidAsync(claim);
        await AwaitAsync(uid, 1, ends: false);

        (await AwaitAsync(uid, 2, ends: false)).State.ShouldBe(FreezeState.Frozen);

        (await AwaitAsync(uid, 1, ends: true)).State.ShouldBe(FreezeState.Failed);
        (await AwaitAsync(uid, 2, ends: true)).State.ShouldBe(FreezeState.Held);
        await claim.WriteAsync("thawed");
    }

    [Fact]
    public async Task A_freeze_by_the_pod_is_left_alone()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await cluster.Node.RunAsync($"fsfreeze --freeze {claim.Target()}");

        FreezeReport report = await AwaitAsync(await UidAsync(claim), 1, ends: false);

        // This fails unless the filesystem is frozen.
        await cluster.Node.RunAsync($"fsfreeze --unfreeze {claim.Target()}");
        report.Fault.ShouldContain("busy");
    }

    [Fact]
    public async Task The_filesystem_below_a_missing_mount_is_not_frozen()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await cluster.Node.RunAsync($"umount {claim.StagingPath}");
        cluster.Node.Replace("fsfreeze", "exit 0");

        FreezeReport report = await AwaitAsync(await UidAsync(claim), 1, ends: false);

        cluster.Node.Restore("fsfreeze");
        report.Fault.ShouldBe("it is not mounted");
    }

    private async Task<string> UidAsync(Claim claim) => (string)(await cluster.Cluster.VolumeAsync(claim.Name))["metadata"]!["uid"]!;

    private async Task<FreezeReport> AwaitAsync(string uid, long id, bool ends)
    {
        FreezeReport report = new();
        await Eventually.TrueAsync(
            async () => (report = await cluster.Agent.Client.FreezeFilesystemAsync(new() { Uid = uid, FreezeId = id, EndsFreeze = ends }))
                .State is var state && state != FreezeState.Pending && !(ends && state == FreezeState.Frozen),
            "the freeze has changed");
        return report;
    }

    /// <returns>status.consistency.</returns>
    private async Task<string?> TakeAsync(Claim claim, string name, string policy)
    {
        await cluster.Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: {{name}}, namespace: {{AgentCluster.Namespace}} }
            spec: {volume: {{claim.Name}}, freeze: {{policy}} }
            """);
        await cluster.Cluster.Admin.OutputAsync("wait", "-n", AgentCluster.Namespace, $"{Snapshots}/{name}", "--for=condition=Ready");
        return (string?)(await StatusAsync(name))["consistency"];
    }

    private async Task<JsonNode> StatusAsync(string name) =>
        (await cluster.Cluster.Admin.JsonAsync("get", "-n", AgentCluster.Namespace, Snapshots, name))["status"]!;

    private async Task<string> SuperblockAsync(Claim claim, string name)
    {
        string id = (string)(await StatusAsync(name))["id"]!, image = cluster.Node.File(name);
        ListSnapshotsReply listed = await cluster.Agent.Client.ListSnapshotsAsync(new() { Uid = await UidAsync(claim) });
        string export = ExportTicket.Bind(listed.Snapshots.Single(report => report.Snapshot.Id == id).Export, ExportTicket.BackupReader);
        string address = (await cluster.Agent.Client.StatusAsync(new())).Node.ReplicationAddress;
        (await Tool.RunAsync("nbdcopy", $"nbd://{address}/{export}", image)).EnsureSuccess();
        return (await Tool.RunAsync("dumpe2fs", "-h", image)).EnsureSuccess();
    }
}
