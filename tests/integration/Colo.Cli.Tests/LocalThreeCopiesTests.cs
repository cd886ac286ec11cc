using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class LocalThreeCopiesTests
{
    [Fact]
    public async Task A_volume_gets_a_third_copy_while_it_runs_and_then_survives_two_nodes()
    {
        await using LocalInstallation local = new();
        using TempDirectory directory = new();
        await UpAsync(replicas: 2);
        string agent = local.AgentPid("node-a");
        await local.WriteAsync(7, "0", "1M");

        await UpAsync(replicas: 3);

        local.AgentPid("node-a").ShouldBe(agent);
        (await local.StatusAsync("copiesInSync")).ShouldBe("3");
        (await local.LocalAsync("verify")).EnsureSuccess().ShouldContain("all copies are equal");
        (await local.LocalAsync("checkpoint")).Error.ShouldContain("checkpoints need exactly two");
        (await local.LocalAsync("switchover", "--to", "node-c")).EnsureSuccess();
        await local.WaitAsync("--primary", "node-c");

        (await local.LocalAsync("stop-agent", "node-a", "--kill")).EnsureSuccess();
        await local.WriteAsync(8, "1M", "1M");
        await Eventually.TrueAsync(async () => await local.StatusAsync("copiesInSync") == "2", "the status counts two copies");
        await local.WaitAsync("--for", "Protected");
        (await local.LocalAsync("status", "disk")).EnsureSuccess().ShouldMatch("Protected, but a copy is missing *\n *Reason:.*node-a");
        ToolResult waited = await local.LocalAsync("wait", "--timeout", "1s");
        waited.ExitCode.ShouldBe(ExitCode.TimedOut);
        waited.Error.ShouldContain("Protected, but a copy is missing");

        (await local.LocalAsync("stop-agent", "node-c", "--kill")).EnsureSuccess();
        await local.WaitAsync("--serving", "--primary", "node-b");
        await local.ShouldReadAsync(7, "0", "1M");
        await local.ShouldReadAsync(8, "1M", "1M");

        async Task UpAsync(int replicas)
        {
            string manifest = $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolume
                metadata: {name: disk}
                spec: {size: 16Mi, replicas: {{replicas}}, failover: {heartbeatTimeout: 1s} }
                """;
            await File.WriteAllTextAsync(directory.File("v.yaml"), manifest, TestContext.Current.CancellationToken);
            (await local.LocalAsync("up", "-f", directory.File("v.yaml"))).EnsureSuccess();
        }
    }
}
