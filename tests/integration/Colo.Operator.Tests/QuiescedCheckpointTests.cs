using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class QuiescedCheckpointTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private readonly ConcurrentQueue<string> log = new();

    protected override IReadOnlyList<string> Letters => [];

    public override ValueTask DisposeAsync()
    {
        Say(string.Join('\n', log));
        return base.DisposeAsync();
    }

    [Fact]
    public async Task A_checkpoint_freezes_the_VM_that_uses_the_claim_or_else_the_VM_that_the_volume_names()
    {
        ConcurrentQueue<string> requests = new();
        await HostNodesAsync("a", "b");
        await using ConsumerNode x = await ConsumerNode.StartAsync(Cluster, "x");
        await using MortalOperator leader = await MortalOperator.StartAsync(
            Cluster, steps: 1, isStep: Note, log: log.Enqueue, more: ["--csi=true", $"--csi-socket={Cluster.File("csi.sock")}"]);
        await ProtectedVolumeAsync("size: 16Mi, checkpoint: {interval: 0s, quiesce: GuestAgent}");

        await Cluster.AnnotateAsync(VolumeName, "colo.dev/vmi=named", "colo.dev/checkpoint=1");
        await FrozenAsync(Cluster.Namespace, "named");

        string tenant = $"{Cluster.Namespace}-tenant";
        await Cluster.Server.CreateAsync("/api/v1/namespaces", tenant);
        await Cluster.Server.CreateAsync($"/api/v1/namespaces/{tenant}/serviceaccounts", "colo-agent");
        KubeVirtObjects vms = new(Cluster, x.Name, tenant);
        await vms.LaunchAsync("erp", "root", hotplugged: "data");
        await vms.LaunchAsync("former", "data", phase: "Succeeded");
        await vms.LaunchAsync("other", "other");
        await Cluster.AnnotateAsync(VolumeName, $"colo.dev/claim={tenant}/data");
        x.Front = new() { Uid = (string)(await Cluster.VolumeAsync(VolumeName))["metadata"]!["uid"]!, Access = ConsumerAccess.Shared };
        await Eventually.TrueAsync(async () => await Cluster.StatusAsync(VolumeName, "consumers") is not null, "the node has the volume");

        await Cluster.AnnotateAsync(VolumeName, "colo.dev/checkpoint=2");
        await FrozenAsync(tenant, "erp");

        bool Note(string request)
        {
            requests.Enqueue(request);
            return false;
        }

        Task FrozenAsync(string space, string vm) => Eventually.TrueAsync(
            () => Task.FromResult(requests.Contains(
                $"PUT /apis/subresources.kubevirt.io/v1/namespaces/{space}/virtualmachineinstances/{vm}/freeze", StringComparer.Ordinal)),
            $"the operator freezes {space}/{vm}");
    }
}
