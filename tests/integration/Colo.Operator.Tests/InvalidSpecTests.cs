using System.Text.Json.Nodes;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The operator may know a rule that the installed CRD lacks. This class changes the CRD.</summary>
[Collection(typeof(SpareApiServer))]
public sealed class InvalidSpecTests(KubeApiServerFixture own) : ClusterTest(own)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "rare")]
    public async Task An_invalid_spec_is_reported_and_nothing_is_done_until_it_is_corrected()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        await Cluster.Admin.OutputAsync(
            "patch", "crd", "replicatedvolumes.colo.dev", "--type=json", "-p",
            """[{"op": "remove", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations"}]""");
        JsonNode volume = JsonNode.Parse(
            """
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"name": "v"},
             "spec": {"size": "16Mi", "checkpoint": {"interval": "50ms"}}}
            """)!;
        string volumes = $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/replicatedvolumes";
        await Eventually.TrueAsync(
            async () => (await Cluster.Server.SendAsync(HttpMethod.Post, volumes, volume)).IsSuccess, "the server has dropped the rules");

        await Cluster.EventAsync("v", "InvalidSpec");
        (await Cluster.ConditionAsync("v", "SpecApplied")).ShouldBe("False");
        (await Cluster.ConditionAsync("v", "SpecApplied", "message"))!.ShouldContain("checkpoint.interval");
        (await Cluster.StatusAsync("v", "term")).ShouldBeNull();
        (await Cluster.VolumeAsync("v"))["metadata"]!["finalizers"].ShouldBeNull();

        await Cluster.Admin.OutputAsync(
            "patch", "replicatedvolume", "-n", Cluster.Namespace, "v", "--type=merge",
            "-p", """{"spec":{"checkpoint":{"interval":"30s"}}}""");
        await Cluster.PhaseAsync("v", "Protected");
        (await Cluster.ConditionAsync("v", "SpecApplied")).ShouldBe("True");
    }
}
