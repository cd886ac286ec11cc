using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class LocalThreeCopiesTests
{
    [Fact]
    public async Task A_volume_gets_a_third_copy_while_it_runs_and_then_survives_two_nodes()
    {
        await using LocalInstallation local = new();
        await UpAsync(local, replicas: 2);
        string agent = local.AgentPid("node-a");
        await local.WriteAsync(7, "0", "1M");

        await UpAsync(local, replicas: 3);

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
    }

    [Fact, Trait("Run", "rare")]
    public async Task Backups_continue_while_one_node_after_another_dies()
    {
        using TempDirectory directory = new();
        string store = Directory.CreateDirectory(directory.File("backups")).FullName, password = directory.File("password");
        await File.WriteAllTextAsync(password, "correct horse", TestContext.Current.CancellationToken);
        await using (LocalInstallation former = new())
        {
            await UpAsync(former, replicas: 3);
            for (int round = 1; round <= 3; round++)
            {
                await former.WriteAsync(round, $"{round}M", "2M");
                (await former.LocalAsync("backup", "create", "--to", store, "--password-file", password)).EnsureSuccess();
                if (round < 3)
                {
                    string primary = await former.StatusAsync("currentPrimary");
                    (await former.LocalAsync("stop-agent", primary, "--kill")).EnsureSuccess();
                    await Eventually.TrueAsync(async () => await former.StatusAsync("currentPrimary") != primary, "it has failed over");
                    await former.WaitAsync(round == 1 ? ["--for", "Protected"] : ["--serving"]);
                }
            }
        }

        await using LocalInstallation local = new();
        (await local.LocalAsync("backup", "restore", "disk", "--from", store, "--password-file", password)).EnsureSuccess();
        await local.ShouldReadAsync(1, "1M", "1M");
        await local.ShouldReadAsync(2, "2M", "1M");
        await local.ShouldReadAsync(3, "3M", "2M");
    }

    private static async Task UpAsync(LocalInstallation local, int replicas)
    {
        using TempDirectory directory = new();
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
