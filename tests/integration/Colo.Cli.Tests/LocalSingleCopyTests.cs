using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class LocalSingleCopyTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_single_copy_refuses_what_needs_two_and_keeps_its_data_through_a_move_and_changes_of_replicas()
    {
        await using LocalInstallation local = new();
        using TempDirectory directory = new();
        await UpAsync(replicas: 1, "SingleCopy");
        await local.WriteAsync(7, "0", "1M");
        (await local.LocalAsync("verify")).EnsureSuccess().ShouldContain("the only copy is intact");
        foreach (string verb in new[] { "checkpoint", "failover" })
        {
            ToolResult refused = await local.LocalAsync(verb);
            refused.ExitCode.ShouldBe(1);
            refused.Error.ShouldContain("spec.replicas");
        }

        (await local.LocalAsync("switchover", "--to", "node-b")).EnsureSuccess();
        await local.WaitAsync("--primary", "node-b");
        await local.WriteAsync(8, "1M", "1M");
        await UpAsync(replicas: 2, "Protected");
        (await local.LocalAsync("switchover")).EnsureSuccess();
        await UpAsync(replicas: 1, "SingleCopy");

        (await local.StatusAsync("currentPrimary")).ShouldBe("node-a");
        await local.ShouldReadAsync(7, "0", "1M");
        await local.ShouldReadAsync(8, "1M", "1M");

        async Task UpAsync(int replicas, string phase)
        {
            string manifest = $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolume
                metadata: {name: disk}
                spec: {size: 16Mi, replicas: {{replicas}} }
                """;
            await File.WriteAllTextAsync(directory.File("v.yaml"), manifest, TestContext.Current.CancellationToken);
            (await local.LocalAsync("up", "-f", directory.File("v.yaml"))).EnsureSuccess();
            (await local.StatusAsync("phase")).ShouldBe(phase);
        }
    }
}
