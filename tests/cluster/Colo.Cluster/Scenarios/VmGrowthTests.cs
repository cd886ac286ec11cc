using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Times what users wait for with few VMs and with ten times as many. The guests have nothing to boot.</summary>
public sealed class VmGrowthTests(KubeCluster cluster) : Scenario(cluster)
{
    private static readonly TimeSpan Patience = 4 * Poll.StepTimeout;

    [Fact]
    public async Task Two_and_twenty_vms_start_move_and_end()
    {
        foreach (int count in (int[])[2, 20])
        {
            string manifests = string.Join("\n---\n", Enumerable.Range(0, count).Select(i =>
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ProtectedVirtualMachine
                metadata: {name: many{{i}}, namespace: default}
                spec: {memory: 64Mi, disks: [{name: root, size: 16Mi}]}
                """));
            try
            {
                await TimeAsync($"apply of {count}", async () =>
                {
                    await Cluster.Kubectl.ApplyAsync(manifests);
                    await UntilProtectedAsync(count);
                });
                await TimeAsync("status", () => PluginAsync("status"));
                await TimeAsync("migrate", () => PluginAsync("migrate", "many0"));
                await TimeAsync("test-failover", () => PluginAsync("test-failover", "many1"));
                await UntilProtectedAsync(count);
            }
            finally
            {
                await TimeAsync("delete", () => DeleteAllAsync("pvm"));
                await DeleteAllAsync("rvol");
            }
        }
    }

    private static async Task TimeAsync(string job, Func<Task> work)
    {
        long start = Stopwatch.GetTimestamp();
        await work();
        Measurements.Add(job, Stopwatch.GetElapsedTime(start));
    }

    private static async Task PluginAsync(params string[] arguments)
    {
        await using RunningTool command = await VmTests.ColoctlAsync(arguments);
        (await command.WaitAsync(Patience)).EnsureSuccess();
    }

    private Task UntilProtectedAsync(int count) => Poll.UntilAsync(
        $"{count} VMs are Protected",
        async () => await Cluster.Kubectl.OutputAsync("get", "pvm", "-o", "jsonpath={.items[*].status.phase}") is var phases
            && phases.Trim() == string.Join(' ', Enumerable.Repeat("Protected", count)) ? null : phases,
        Patience);

    private Task DeleteAllAsync(string kind) => Poll.UntilAsync(
        $"no {kind} is left",
        async () => await Cluster.Kubectl.RunAsync("delete", kind, "--all", "--timeout=60s") is { ExitCode: not 0 } refused
            ? refused.Error : null,
        Patience);
}
