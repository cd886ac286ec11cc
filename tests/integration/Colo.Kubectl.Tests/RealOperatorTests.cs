using Colo.Cli.Installation.Cluster;
using Colo.Testing;

namespace Colo.KubectlTests;

/// <summary>End to end: coloctl, the real API server, a real operator with the chart's rights, real agents.</summary>
public sealed class RealOperatorTests(ColoCluster kube)
{
    [Fact, Trait("Run", "rare")]
    public async Task Requests_are_carried_out_refused_or_left_waiting_and_coloctl_reports_which()
    {
        await using Testing.Kube.ColoCluster cluster = await Testing.Kube.ColoCluster.StartAsync(
            kube.Server, await kube.NewNamespaceAsync(), "a", "b");
        await using OperatorProcess running = cluster.StartOperator();
        Coloctl coloctl = new(kube.Server.AdminKubeconfig, cluster.Namespace);
        await cluster.CreateVolumeAsync("v", "size: 16Mi, checkpoint: {interval: 0s}, placement: {primaryNode: " + cluster.Node("a") + "}");
        await cluster.PhaseAsync("v", "Protected");

        (await coloctl.RunAsync("status", "v")).EnsureSuccess().ShouldMatch($"{cluster.Node("b")} +Secondary +Running +yes +yes");

        ToolResult checkpoint = await coloctl.RunAsync("checkpoint", "v");
        checkpoint.ExitCode.ShouldBe(0, checkpoint.Error + running.Log);
        checkpoint.Output.ShouldStartWith($"checkpoint of {cluster.Namespace}/v is done: ");

        (await coloctl.RunAsync("verify", "v")).EnsureSuccess().ShouldBe($"verify of {cluster.Namespace}/v: both copies are equal\n");
        string uid = (string)(await cluster.VolumeAsync("v"))["metadata"]!["uid"]!;
        Divergence.Cause(Path.Combine(cluster.Agents[cluster.Node("b")].PoolDirectory, uid, "disk.raw"));

        ToolResult different = await coloctl.RunAsync("verify", "v");
        different.ExitCode.ShouldBe(5, different.Output + different.Error + running.Log);
        different.Output.ShouldBe($"verify of {cluster.Namespace}/v: 64.0 KiB differed and were copied from the primary\n");
        await cluster.EventAsync("v", "CopiesDiffered");
        different.Error.ShouldContain($"kubectl colo verify -n {cluster.Namespace} v --keep primary");
        (await coloctl.RunAsync("verify", "v", "--keep", "other")).EnsureSuccess().ShouldContain("kept the other version of 4.0 KiB");

        ToolResult switchover = await coloctl.RunAsync("switchover", "v");
        switchover.ExitCode.ShouldBe(0, switchover.Error + running.Log);
        (await cluster.StatusAsync("v", "currentPrimary")).ShouldBe(cluster.Node("b"));
        await cluster.EventAsync("v", "SwitchedOver");
        (await coloctl.RunAsync("events", "v")).EnsureSuccess().ShouldMatch("(?m)Normal +v +SwitchedOver ");

        ToolResult nowhere = await coloctl.RunAsync("switchover", "v", "--to", "nowhere");
        nowhere.ExitCode.ShouldBe(1, nowhere.Output);
        nowhere.Error.ShouldContain($"switchover of {cluster.Namespace}/v was refused: ");
        (await coloctl.RunAsync("status", "v")).EnsureSuccess().ShouldContain("switchover refused: ");

        await cluster.PhaseAsync("v", "Protected");
        await running.KillAsync();
        ToolResult nobody = await coloctl.RunAsync("checkpoint", "v", "--timeout", "8s");
        nobody.ExitCode.ShouldBe(4, nobody.Error);
        nobody.Error.ShouldContain("no operator runs");
        using ClusterConnection connection = ClusterConnection.Open(kube.Server.AdminKubeconfig, null, null, Eventually.Bound);
        await Eventually.TrueAsync(
            async () => (await AgentLeases.DescribeAsync(connection, CancellationToken.None))
                .Contains("agents run,", StringComparison.Ordinal),
            "the running agents are counted");
    }
}
