using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Vms;

/// <summary>The tests act as the kubelets of three nodes. A VM of 1Gi fits into 2Gi, but not beside a pod of 1Gi.</summary>
[Trait("Run", "rare")]
public sealed class VmRoomTests(KubeApiServerFixture kube) : IAsyncLifetime
{
    private readonly KubeApiServerFixture server = kube;
    private readonly VmCluster vms = new(kube);

    private ColoCluster Cluster => vms.Cluster;

    public async ValueTask InitializeAsync()
    {
        await vms.InitializeAsync();
        await Cluster.HostNodeAsync(Hosted.Agent, "c");
    }

    public ValueTask DisposeAsync() => vms.DisposeAsync();

    [Fact]
    public async Task A_pod_takes_the_protection_until_a_copy_has_moved_to_a_node_with_room()
    {
        await SetMemoryAsync(("a", "2Gi"), ("b", "2Gi"), ("c", "1Gi"));
        (VmInstance primary, FakeKeeper keeper) = await RunAsync();
        await using FakeKeeper running = keeper;
        string second = (await Cluster.StatusAsync("erp-root", "currentSecondary"))!;
        new[] { primary.Node, second }.ShouldBe([Cluster.Node("a"), Cluster.Node("b")], ignoreOrder: true);

        await FillAsync(second);
        VmStatus status = await vms.StatusAsync("erp", s => s.Reason == "NoRoom", "lacks room");
        status.Message.ShouldContain($"{second} has too little free memory");
        (await vms.Operator.GetAsync("/metrics")).ShouldContain($"colo_vm_protected{{namespace=\"{Cluster.Namespace}\",vm=\"erp\"}} 0");

        // The lack has lasted long enough.
        await SetMemoryAsync(("c", "2Gi"));
        await Cluster.Admin.OutputAsync(
            "patch", "pvm", "erp", "-n", Cluster.Namespace, "--subresource=status", "--type=json", "-p",
            """[{"op": "replace", "path": "/status/conditions/1/lastTransitionTime", "value": "2020-01-01T00:00:00Z"}]""");
        await Cluster.AnnotateAsync("erp-root", "example.com/reconcile=now");
        status = await vms.StatusAsync("erp", s => s.Phase == VmPhase.Protected, "is protected again");
        status.Message.ShouldContain($"boots again on {Cluster.Node("c")}");
        status.Record.Primary!.Token.ShouldBe(primary.Token);
        vms.Operator.Log.ShouldNotContain("orbidden");
    }

    [Fact]
    public async Task A_VM_whose_node_dies_while_its_other_one_is_full_boots_on_a_third()
    {
        await SetMemoryAsync(("a", "2Gi"), ("b", "2Gi"), ("c", "1Gi"));
        (VmInstance primary, FakeKeeper keeper) = await RunAsync();
        await using FakeKeeper running = keeper;
        await FillAsync((await Cluster.StatusAsync("erp-root", "currentSecondary"))!);
        await vms.StatusAsync("erp", s => s.Reason == "NoRoom", "lacks room");

        await Cluster.Agents[primary.Node].TerminateAsync();
        await vms.StatusAsync("erp", s => s is { Phase: VmPhase.Pending, Reason: "NoRoom" }, "waits for room");
        await SetMemoryAsync(("c", "2Gi"));

        await vms.StatusAsync("erp", s => s.Record.Primary?.Node == Cluster.Node("c"), "boots on the third node");
    }

    private async Task<(VmInstance, FakeKeeper)> RunAsync()
    {
        JsonNode vm = await vms.SendAsync(
            HttpMethod.Post, vms.Vms,
            "{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ProtectedVirtualMachine', 'metadata': {'name': 'erp'}, "
            + "'spec': {'memory': '1Gi', 'disks': [{'name': 'root', 'size': '8Mi'}]}}");
        VmInstance primary = (await vms.StatusAsync("erp", s => s.Record.Primary is not null, "has a primary")).Record.Primary!;
        FakeKeeper keeper = new(new(Cluster.Agents[primary.Node].SocketDirectory, (string)vm["metadata"]!["uid"]!, primary.Token));
        await vms.StatusAsync("erp", s => s.Phase == VmPhase.Protected, "is protected");
        return (primary, keeper);
    }

    private async Task SetMemoryAsync(params (string Letter, string Memory)[] nodes)
    {
        foreach ((string letter, string memory) in nodes)
        {
            await vms.SendAsync(
                HttpMethod.Patch, $"/api/v1/nodes/{Cluster.Node(letter)}/status",
                $"{{'status': {{'allocatable': {{'memory': '{memory}', 'cpu': '4', 'pods': '110'}}}}}}");
        }

        foreach ((string letter, string memory) in nodes)
        {
            await vms.PodAsync(
                $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/colonodes/{Cluster.Node(letter)}",
                node => $"{(long?)node["status"]?["vmRoom"]?["memoryBytes"] >> 30}Gi" == memory, "shows its room");
        }
    }

    private async Task FillAsync(string node)
    {
        string pods = $"/api/v1/namespaces/{await server.NewNamespaceAsync()}/pods";
        await vms.SendAsync(
            HttpMethod.Post, pods,
            $"{{'metadata': {{'name': 'big'}}, 'spec': {{'nodeName': '{node}', "
            + "'containers': [{'name': 'c', 'image': 'pause', 'resources': {'requests': {'memory': '1Gi'}}}]}}");
        await vms.SendAsync(
            HttpMethod.Patch, $"{pods}/big/status", "{'status': {'phase': 'Running', 'startTime': '2026-01-01T00:00:00Z'}}");
    }
}
