using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Vms;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Vms;

[Trait("Run", "rare")]
public sealed class VmServiceTests(VmCluster vms) : IClassFixture<VmCluster>, IDisposable
{
    private const string Ports =
        ", 'networks': [{'name': 'default', 'ports': [{'name': 'ssh', 'port': 22}, {'port': 53, 'protocol': 'UDP'}]}]";

    private string Services => $"/api/v1/namespaces/{vms.Cluster.Namespace}/services";

    private string Slices => $"/apis/discovery.k8s.io/v1/namespaces/{vms.Cluster.Namespace}/endpointslices";

    [Fact]
    public async Task The_Service_follows_the_primary_and_the_spec()
    {
        await vms.Cluster.CreateVolumeAsync("root");
        string uid = await vms.CreateAsync("erp", "root", Ports);
        VmInstance first = await RequireEndpointAsync(uid, after: 0, "10.244.1.5");
        await vms.SendAsync(HttpMethod.Patch, $"{vms.Pods}/{VmPods.NameOf(uid, first.Token)}/status", "{'status': {'phase': 'Failed'}}");
        await RequireEndpointAsync(uid, first.Token, "10.244.2.6");

        await vms.SendAsync(HttpMethod.Delete, $"{Services}/erp");
        await Eventually.TrueAsync(() => vms.ExistsAsync($"{Services}/erp"), "the Service is back");
        await vms.SendAsync(HttpMethod.Patch, $"{Services}/erp", "{'metadata': {'annotations': {'pool': 'blue'}}}");
        foreach (string type in (string[])["NodePort", "LoadBalancer", "ClusterIP"])
        {
            await vms.SendAsync(HttpMethod.Patch, $"{vms.Vms}/erp", $"{{'spec': {{'serviceType': '{type}'}}}}");
            JsonNode service = await vms.PodAsync($"{Services}/erp", found => (string?)found["spec"]!["type"] == type, $"is a {type}");
            PortsOf(service["spec"]!).ShouldBe("ssh 22/TCP, 53-udp 53/UDP");
            ((string?)service["metadata"]!["annotations"]!["pool"]).ShouldBe("blue");
            ((string?)service["metadata"]!["ownerReferences"]![0]!["uid"]).ShouldBe(uid);
        }

        await vms.SendAsync(HttpMethod.Patch, $"{vms.Vms}/erp", "{'spec': {'running': false, 'hardwareVersion': 2, 'networks': []}}");
        await Eventually.TrueAsync(
            async () => !await vms.ExistsAsync($"{Services}/erp") && !await vms.ExistsAsync($"{Slices}/erp-colo-vm"), "both are gone");
    }

    [Fact]
    public async Task The_Service_of_a_bridged_VM_leads_only_into_the_allowed_subnets_and_can_change_while_it_runs()
    {
        await vms.Cluster.CreateVolumeAsync("lan");
        await vms.CreateAsync("lan", "lan", ", 'networks': [{'name': 'lan', 'bridge': 'br0'}]");
        await vms.StatusAsync("lan", s => s.Record.Primary is not null, "has a primary");

        await SetAddressAsync("192.0.2.7");
        JsonNode slice = await vms.PodAsync($"{Slices}/lan-colo-vm", _ => true, "exists");
        ((string?)slice["endpoints"]![0]!["addresses"]![0], PortsOf(slice)).ShouldBe(("192.0.2.7", "22-tcp 22/TCP"));

        await vms.SendAsync(
            HttpMethod.Patch, $"/api/v1/nodes/{vms.Cluster.Node("a")}/status",
            "{'status': {'addresses': [{'type': 'InternalIP', 'address': '192.0.2.1'}]}}");
        await SetAddressAsync("192.0.2.1");
        await Eventually.TrueAsync(async () => !await vms.ExistsAsync($"{Slices}/lan-colo-vm"), "a Node is no endpoint");
        await SetAddressAsync("192.0.2.7");
        await vms.PodAsync($"{Slices}/lan-colo-vm", _ => true, "is back");

        await SetAddressAsync("10.244.1.5");
        await vms.Cluster.EventAsync("lan", "ServiceFailed");
        await Eventually.TrueAsync(async () => !await vms.ExistsAsync($"{Slices}/lan-colo-vm"), "the endpoint is gone");

        Task SetAddressAsync(string address) => vms.SendAsync(
            HttpMethod.Patch, $"{vms.Vms}/lan",
            $"{{'spec': {{'networks': [{{'name': 'lan', 'bridge': 'br0', 'address': '{address}', 'ports': [{{'port': 22}}]}}]}}}}");
    }

    [Fact]
    public async Task A_foreign_Service_is_left_alone()
    {
        JsonNode before =
            await vms.SendAsync(HttpMethod.Post, Services, "{'metadata': {'name': 'web'}, 'spec': {'ports': [{'port': 80}]}}");
        await vms.CreateAsync("web", "absent", Ports);

        await vms.Cluster.EventAsync("web", "ServiceFailed");
        JsonNode.DeepEquals(await vms.SendAsync(HttpMethod.Get, $"{Services}/web"), before).ShouldBeTrue();
        await Eventually.TrueAsync(
            async () => await vms.Cluster.Server.SendAsync(
                    HttpMethod.Delete, $"{Services}/web?dryRun=All", null, "application/json",
                    KubeUser.ServiceAccount(vms.Cluster.Namespace, "colo-operator", node: null))
                is { Code: HttpStatusCode.Forbidden } answer && $"{answer.Body}".Contains("only the Services", StringComparison.Ordinal),
            "the policy protects it too");
    }

    public void Dispose() => TestContext.Current.TestOutputHelper?.WriteLine(vms.Operator?.Log ?? "");

    /// <summary>Gives the next primary's pod two addresses, as a kubelet of a dual-stack cluster would.</summary>
    private async Task<VmInstance> RequireEndpointAsync(string uid, long after, string address)
    {
        VmInstance primary = (await vms.StatusAsync("erp", s => s.Record.Primary?.Token > after, "has a new primary")).Record.Primary!;
        string pod = $"{vms.Pods}/{VmPods.NameOf(uid, primary.Token)}";
        await vms.PodAsync(pod, found => found["metadata"]!["labels"]![VmPods.PodNetworkLabel] is not null, "has the policy's label");
        await vms.SendAsync(
            HttpMethod.Patch, $"{pod}/status",
            $"{{'status': {{'podIP': 'fd44::5', 'podIPs': [{{'ip': 'fd44::5'}}, {{'ip': '{address}'}}]}}}}");
        JsonNode slice = await vms.PodAsync(
            $"{Slices}/erp-colo-vm", found => (string?)found["endpoints"]![0]!["addresses"]![0] == address, $"names {address}");
        PortsOf(slice).ShouldBe("ssh 61000/TCP, 53-udp 61001/UDP");
        return primary;
    }

    private static string PortsOf(JsonNode parent) =>
        string.Join(", ", parent["ports"]!.AsArray().Select(port => $"{port!["name"]} {port["port"]}/{port["protocol"]}"));
}
