using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Vms;

public sealed class VmVlanTests(VmCluster vms) : IClassFixture<VmCluster>
{
    [Fact]
    public async Task A_VM_boots_only_when_its_namespace_has_its_vlans_and_keeps_them_while_it_runs()
    {
        await vms.Cluster.CreateVolumeAsync("router");
        await vms.Cluster.PhaseAsync("router", "Protected");
        await vms.CreateAsync("router", "router", ", 'networks': [{'name': 'lan', 'bridge': 'br0', 'vlan': 10, 'trunk': '20-29'}]");
        VmStatus status = await vms.StatusAsync("router", _ => true, "has a status");
        (status.Reason, status.Record.Primary).ShouldBe(("BridgeNotAllowed", null));

        await vms.Operator.DisposeAsync();
        vms.StartOperator("colo-vm:1", $"--vm-bridge-grants={vms.Cluster.Namespace}:br0:10,*:br0:20-29");

        status = await vms.StatusAsync("router", s => s.Record.Primary is not null, "boots");
        status.Record.Machine!.Networks.Single().Vlans().ShouldBe([10, .. Enumerable.Range(20, 10)]);
        foreach (string card in (string[])["'vlan': 11, 'trunk': '20-29'", "'vlan': 10, 'trunk': '20-30'", "'trunk': '20-29'"])
        {
            string patch = $"{{'spec': {{'networks': [{{'name': 'lan', 'bridge': 'br0', {card}}}]}}}}";
            KubeAnswer answer =
                await vms.Cluster.Server.SendAsync(HttpMethod.Patch, $"{vms.Vms}/router", Json(patch), "application/merge-patch+json");
            long? generation = (long?)answer.Body["metadata"]?["generation"];
            status = await vms.StatusAsync("router", s => s.ObservedGeneration == generation, "has seen the change");
            status.Conditions.Single(c => c.Type == ConditionType.SpecApplied).Message.ShouldContain("next boot changes the card lan");
            status.Record.Machine!.Networks.Single().Vlans().ShouldBe([10, .. Enumerable.Range(20, 10)]);
        }
    }

    [Theory]
    [InlineData("'bridge': 'br0', 'vlan': 0", "vlan")]
    [InlineData("'bridge': 'br0', 'vlan': 4095", "4094")]
    [InlineData("'bridge': 'br0', 'trunk': '10,4095'", "trunk")]
    [InlineData("'bridge': 'br0', 'trunk': '20-10'", "in ascending order")]
    [InlineData("'networkAttachmentDefinition': 'lan', 'vlan': 10", "only with a bridge")]
    [InlineData("'trunk': '10'", "only with a bridge")]
    public async Task The_API_server_and_the_rules_reject_the_same_cards(string card, string reason)
    {
        JsonNode vm = Json(
            $$$"""
            {'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ProtectedVirtualMachine', 'metadata': {'name': 'bad'},
             'spec': {'memory': '1Gi', 'networks': [{'name': 'lan', {{{card}}} }],
                      'disks': [{'name': 'root', 'volume': 'bad'}] } }
            """);

        KubeAnswer answer = await vms.Cluster.Server.SendAsync(HttpMethod.Post, vms.Vms, vm);

        answer.IsSuccess.ShouldBeFalse();
        $"{answer.Body}".ShouldContain(reason);
        VmRules.FaultsOf(VolumeDocument.FromJson<ProtectedVirtualMachine>($"{vm}").Spec).First().ShouldContain(reason);
    }

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;
}
