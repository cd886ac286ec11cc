using Colo.Testing;

namespace Colo.CsiNode.Tests;

/// <summary>The agent's call SyncFilesystem, which precedes a snapshot.</summary>
[Trait("Run", "rare")]
public sealed class SyncTests(AgentCluster cluster) : IClassFixture<AgentCluster>
{
    [Theory]
    [InlineData("ext4")]
    [InlineData("block")]
    public async Task A_write_that_the_pod_has_not_synced_reaches_the_disk(string kind)
    {
        Claim claim = await cluster.CreateAsync(kind);
        string uid = await UidAsync(claim), text = Guid.NewGuid().ToString("N");
        await SyncAsync(uid);
        await claim.StartPodAsync();
        async Task<bool> IsOnDiskAsync() =>
            (await Tool.RunAsync("grep", "-qa", text, Path.Combine(cluster.Agent.PoolDirectory, uid, "disk.raw"))).ExitCode == 0;
        await cluster.Node.RunAsync($"echo {text} | dd of={claim.Data()} bs=4k conv=sync,notrunc");
        (await IsOnDiskAsync()).ShouldBeFalse();

        await SyncAsync(uid);

        (await IsOnDiskAsync()).ShouldBeTrue();
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task A_sync_that_hangs_runs_once_and_blocks_neither_its_callers_nor_a_new_pod_nor_the_end_of_the_agent()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        string uid = await UidAsync(claim), starts = cluster.Node.File("starts"), gate = cluster.Node.File("gate");
        await claim.StartPodAsync();
        (await Tool.RunAsync("mkfifo", gate)).EnsureSuccess();
        cluster.Node.Replace("sync", $"""echo started >>{starts}; read -r _ <{gate}; exec $real "$@" """);

        Task calls = Task.WhenAll(SyncAsync(uid), SyncAsync(uid));
        await Eventually.TrueAsync(() => File.Exists(starts), "the sync runs");
        await claim.PublishAsync("second");
        await claim.WriteAsync("works", "second");
        await calls;
        await cluster.RestartAgentAsync();
        await SyncAsync(uid);

        (await File.ReadAllLinesAsync(starts)).ShouldHaveSingleItem();
        cluster.Node.Restore("sync");
        (await Tool.BashAsync($"echo >{gate}")).EnsureSuccess();
        (await claim.ReadAsync()).ShouldBe("works");
    }

    private async Task<string> UidAsync(Claim claim) => (string)(await cluster.Cluster.VolumeAsync(claim.Name))["metadata"]!["uid"]!;

    private async Task SyncAsync(string uid) =>
        await cluster.Agent.Client.SyncFilesystemAsync(new() { Uid = uid }, deadline: DateTime.UtcNow + Eventually.Bound);
}
