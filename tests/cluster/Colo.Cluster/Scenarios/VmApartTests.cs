using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>The VMs have empty disks, so their firmware is the guest.</summary>
public sealed class VmApartTests(KubeCluster cluster) : Scenario(cluster)
{
    private static readonly string[] Names = ["dc1", "dc2"];

    /// <summary>A copy may have to move, and a VM stays on its node for a minute.</summary>
    private static readonly TimeSpan PartingTimeout = TimeSpan.FromMinutes(2) + (2 * Poll.StepTimeout);

    [Fact]
    public async Task Vms_of_a_group_boot_apart_use_the_free_node_in_a_drain_and_part_after_a_failover()
    {
        Node leader = await Cluster.LeaderAsync() ?? throw new InvalidOperationException("no operator leads");
        Node[] others = [.. Cluster.Nodes.Where(node => node != leader)];
        await Cluster.Kubectl.ApplyAsync(string.Join("\n---\n", Names.Select(name => ManifestOf(name, others[0], others[1]))));
        try
        {
            VmStatus[] first = await WaitAsync(
                "both are apart, with their second copies on the free node",
                all => AreApart(all) && all.All(vm => vm.Message.Contains($"boots again on {leader.Name}", StringComparison.Ordinal)));
            first.ShouldAllBe(vm => vm.Record.Term == 1);

            await Cluster.Kubectl.OutputAsync("cordon", others[0].Name);
            await WaitAsync("one has migrated to the free node", all => AreApart(all) && all.Any(vm => NodeOf(vm) == leader.Name));

            // The other VM's second copy is still on that node, because the cordoned one takes none.
            await others[1].KillAsync();
            VmStatus[] together = await WaitAsync(
                "both run on one node",
                all => all.All(vm => NodeOf(vm) == leader.Name && vm.Record is { Failover: null, Migration: null }));
            await WaitAsync("both say so", all => all.All(vm => Apart(vm) is { Status: "False", Reason: "NeedsFreeNode" }));

            await others[1].BootAsync();
            await Cluster.Kubectl.OutputAsync("uncordon", others[0].Name);
            VmStatus[] last = await WaitAsync("they have parted", AreApart);

            last.Sum(vm => vm.Record.Term).ShouldBe(together.Sum(vm => vm.Record.Term) + 1);
            last.Select(vm => vm.Record.PrimaryFailure).ShouldBe(together.Select(vm => vm.Record.PrimaryFailure));
            last.Single(vm => NodeOf(vm) != leader.Name).Record.LastMigration!.Reason.ShouldContain("of the group dc");
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", others[0].Name);
            await Cluster.Kubectl.OutputAsync(["delete", "pvm", .. Names]);
            await Poll.UntilAsync(
                "the volumes are deleted",
                async () => await Cluster.Kubectl.RunAsync(["delete", "rvol", "--ignore-not-found", .. Names])
                    is { ExitCode: not 0 } refused ? refused.Error : null);
        }
    }

    private static string ManifestOf(string name, Node primary, Node secondary) =>
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ReplicatedVolume
        metadata: {name: {{name}}, namespace: default}
        spec:
          size: 16Mi
          failover: {heartbeatTimeout: {{3 * ClusterSettings.Patience}}s}
          placement: {primaryNode: {{primary.Name}}, secondaryNode: {{secondary.Name}}}
        ---
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: {{name}}, namespace: default}
        spec:
          memory: 64Mi
          shutdownTimeout: 1s
          antiAffinityGroup: dc
          disks: [{name: root, volume: {{name}}}]
        """;

    private static string? NodeOf(VmStatus vm) => vm.Record.Primary?.Node;

    private static VolumeCondition? Apart(VmStatus vm) => vm.Conditions.FirstOrDefault(c => c.Type == ConditionType.Apart);

    private static bool AreApart(VmStatus[] all) => NodeOf(all[0]) != NodeOf(all[1])
        && all.All(vm => vm is { Phase: VmPhase.Protected, Record.Migration: null } && Apart(vm)?.Status == "True");

    private async Task<VmStatus[]> WaitAsync(string what, Func<VmStatus[], bool> holds)
    {
        VmStatus[] all = [];
        await Poll.UntilAsync(
            what,
            async () => holds(all = await Task.WhenAll(Names.Select(StatusAsync)))
                ? null
                : string.Join("; ", all.Select(vm => $"{vm.Message}. {Apart(vm)?.Message}")),
            PartingTimeout);
        return all;
    }

    private async Task<VmStatus> StatusAsync(string name) =>
        VolumeDocument.FromJson<ProtectedVirtualMachine>($"{await Cluster.Kubectl.JsonAsync("get", "pvm", name)}").Status ?? new();
}
