using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.CsiNode.Tests;

/// <summary>The checksums of a claim's copies, under real programs.</summary>
public sealed class SilentDamageTests(ITestOutputHelper output)
{
    private const int Rounds = 10;
    private const int DamagesPerRound = 100;

    /// <summary>Each transaction of pgbench adds the same amount to each of these tables.</summary>
    private const string IsBalanced = """
        select count(distinct total) = 1 from (
          select sum(abalance) total from pgbench_accounts union all select sum(tbalance) from pgbench_tellers
          union all select sum(bbalance) from pgbench_branches union all select sum(delta) from pgbench_history) totals
        """;

    [Fact, Trait("Run", "faults")]
    public async Task PostgreSQL_sees_none_of_a_thousand_damaged_blocks_and_a_verify_repairs_the_rest()
    {
        await using AgentCluster cluster = new();
        await cluster.InitializeAsync();
        Claim claim = await cluster.CreateAsync("ext4", mebibytes: 256);
        string uid = await UidAsync(cluster, claim);
        AgentUnderTest[] agents = [cluster.Agent, cluster.Cluster["b"]];
        SilentDamage damage = new(agents[0].DiskPath(uid), agents[1].DiskPath(uid), Random.Shared.Next());
        await claim.StartPodAsync();
        await using PostgresServer database = new() { InitOptions = "--data-checksums", ServerOptions = "-c shared_buffers=1MB" };
        await database.StartAsync(cluster.Node.ToolsPid, claim.Target(), scale: 2);

        for (int round = 0; round < Rounds; round++)
        {
            // Otherwise the page cache would answer the reads.
            await cluster.Node.RunAsync(
                $"sync -f {claim.Target()} && find {claim.Target()} -type f -size +64k -exec dd if={{}} iflag=nocache count=0 \\;");
            Task load = database.RunAsync("pgbench", "--no-vacuum", "--client=4", "--transactions=100");
            damage.Scatter(DamagesPerRound);
            await load;
            (await database.RunAsync("psql", "--tuples-only", "--command", IsBalanced)).Trim().ShouldBe("t");
        }

        await database.StopAsync();
        database.Log.ShouldNotMatch("WARNING|ERROR|PANIC");
        await claim.StopPodAsync();
        await claim.CheckFilesystemAsync();
        await claim.StartPodAsync();
        await cluster.Node.RunAsync($"{database.Programs}/pg_checksums --check {claim.Target()}/postgres");
        await claim.StopPodAsync();

        byte[] reference = await damage.ReadReferenceAsync();
        VerifyReport verify = await SilentDamage.VerifyAsync(agents[0], uid);
        verify.State.ShouldBe(VerifyState.Completed, verify.Message);
        foreach (AgentUnderTest agent in agents)
        {
            (await File.ReadAllBytesAsync(agent.DiskPath(uid))).ShouldBe(reference, agent.Node);
            ChecksumReport report = (await agent.StatusAsync(uid)).Checksums;
            output.WriteLine($"{agent.Node}: {report}");
            report.DamagedBytes.ShouldBe(0);
            report.RepairedBlocks.ShouldBeGreaterThan(0);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_pod_that_changes_its_buffer_during_a_direct_write_causes_no_alarm()
    {
        await using AgentCluster cluster = new();
        await cluster.InitializeAsync();
        Claim claim = await cluster.CreateAsync("block", mebibytes: 16);
        string uid = await UidAsync(cluster, claim);
        await claim.StartPodAsync();

        await RestlessWriter.RunAsync($"/proc/{cluster.Node.ToolsPid}/root{claim.Data()}", 16 << 20);

        await claim.StopPodAsync();
        VerifyReport verify = await SilentDamage.VerifyAsync(cluster.Agent, uid);
        (verify.State, verify.DifferentBytes).ShouldBe((VerifyState.Completed, 0), verify.Message);
        (cluster.Agent.Log + cluster.Cluster["b"].Log).ShouldNotContain(SilentDamage.Alarm);
    }

    private static async Task<string> UidAsync(AgentCluster cluster, Claim claim) =>
        (string)(await cluster.Cluster.VolumeAsync(claim.Name))["metadata"]!["uid"]!;
}
