using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>PostgreSQL and a VM run on the first node, with a copy on each node. Two nodes are lost, and both go on on the third.</summary>
public sealed class VmThreeCopiesTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public Task Three_copies_with_one_node_drained_and_switched_off_and_a_second_killed() => SurviveAsync(vm => vm.Third, async vm =>
    {
        await Cluster.Kubectl.OutputAsync("drain", vm.Second.Name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=80s");
        await vm.Second.KillAsync();
        await UntilCopiesInSyncAsync(2);
        await vm.First.KillAsync();
    });

    [Fact]
    public Task Three_copies_with_both_secondaries_killed_at_once() =>
        SurviveAsync(vm => vm.First, vm => Task.WhenAll(vm.Second.KillAsync(), vm.Third.KillAsync()));

    [Fact]
    public Task Three_copies_with_the_primary_and_a_secondary_killed_at_once() =>
        SurviveAsync(vm => vm.Third, vm => Task.WhenAll(vm.First.KillAsync(), vm.Second.KillAsync()));

    [Fact]
    public async Task Three_copies_let_a_VM_migrate_to_either_node()
    {
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync(replicas: 3);
        await vm.ApplyAsync(ProtectionMode.Restart);
        string boot = await vm.BootIdAsync();
        await using RecordClient client = new();

        foreach (Node target in new[] { vm.Third, vm.Second, vm.First })
        {
            await VmMigrationTests.WaitSteadyAsync(vm);
            await UntilCopiesInSyncAsync(3, volumes: 2);
            Measurements.Add($"to {target.Name}: the connection paused for", await client.LongestPauseAsync(async () =>
            {
                await using RunningTool command = await VmTests.ColoctlAsync("migrate", vm.Name, "--to", target.Name);
                (await command.WaitAsync(Poll.StepTimeout)).EnsureSuccess();
            }));
            await vm.WaitRunsOnAsync(target);
        }

        (await vm.BootIdAsync()).ShouldBe(boot);
        await vm.VerifyAsync(client);
    }

    private async Task SurviveAsync(Func<Vm, Node> survivorOf, Func<Vm, Task> fault)
    {
        await Cluster.Kubectl.ApplyAsync(
            """
            apiVersion: storage.k8s.io/v1
            kind: StorageClass
            metadata: {name: colo-three}
            provisioner: csi.colo.dev
            volumeBindingMode: WaitForFirstConsumer
            parameters: {replicas: "3"}
            """);
        Vm vm = await VmAsync();
        Node survivor = survivorOf(vm);
        await vm.ApplyVolumesAsync(replicas: 3);
        await vm.ApplyAsync(ProtectionMode.Restart);
        await using DatabaseClient database = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server, storageClass: "colo-three", node: vm.First);
        await vm.BootIdAsync();
        await vm.WaitProtectedAsync(vm.First, secondary: null);
        await UntilCopiesInSyncAsync(3);
        await using RecordClient client = new();
        await Task.WhenAll(client.WaitForRecordsAsync(), database.WaitForCommitsAsync());
        (await claim.FieldAsync("status.currentPrimary")).ShouldBe(vm.First.Name);
        try
        {
            await fault(vm);
            long lost = Stopwatch.GetTimestamp();

            // Both operators may have died, and must be scheduled again.
            await database.WaitForCommitsAsync(except: survivor == vm.First ? null : vm.First, within: 2 * Poll.StepTimeout);
            Measurements.Add("second loss to 50 commits", Stopwatch.GetElapsedTime(lost));
            await vm.WaitRunsOnAsync(survivor);
            await (survivor == vm.First ? client.WaitForRecordsAsync() : vm.BootIdAsync());
            await database.VerifyAsync(survivor);
            await vm.VerifyAsync(client);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", vm.Second.Name);
        }

        await Cluster.HealthyAsync();
        await UntilCopiesInSyncAsync(3);
    }

    private Task UntilCopiesInSyncAsync(int count, int volumes = 3) => Poll.UntilAsync(
        $"each volume has {count} copies in sync",
        async () => await Cluster.Kubectl.OutputAsync("get", "rvol", "-A", "-o", "jsonpath={.items[*].status.copiesInSync}") is var all
            && all.Trim() == string.Join(' ', Enumerable.Repeat(count, volumes)) ? null : all);
}
