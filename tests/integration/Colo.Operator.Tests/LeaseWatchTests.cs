using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s;
using k8s.Models;

namespace Colo.Operator.Tests;

public sealed class LeaseWatchTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    [Fact, Trait("Run", "rare")]
    public async Task A_renewal_that_the_watch_has_missed_delays_a_failover_to_the_last_checkpoint()
    {
        string name = AgentLease.NamePrefix + Cluster.Node("a");
        using IKubernetes api = KubernetesConnection.Open(Kubeconfig.Find(Cluster.OperatorKubeconfig));
        ResourceClient<V1Lease> leases = new(api, ResourceTypes.Leases, TimeProvider.System);
        await Eventually.TrueAsync(async () => await VersionAsync("a") is not null && await VersionAsync("b") is not null, "Leases exist");
        int reads = 0;
        ConcurrentDictionary<string, bool> lists = [];
        await using MortalOperator running = await MortalOperator.StartAsync(Cluster, steps: 1, isStep: _ => false, hangs: request =>
        {
            Uri uri = request.RequestUri!;
            Interlocked.Add(ref reads, uri.Segments[^1] == name ? 1 : 0);

            // The operator lists several kinds of Leases. Only the first list of each gets an answer.
            return uri.Segments[^1] == "leases"
                && (uri.Query.Contains("watch=true", StringComparison.Ordinal) || !lists.TryAdd(uri.PathAndQuery, value: true));
        });
        await ProtectedVolumeAsync(WithPrimaryOn("a") + ", mode: MicroCheckpoint");
        string? listed = await VersionAsync("a");
        await Eventually.TrueAsync(async () => await VersionAsync("a") != listed, "the primary has renewed its Lease");

        await Cluster.Agents[Cluster.Node("a")].KillAsync();

        await Eventually.TrueAsync(async () => (await PairAsync()).Primary == Cluster.Node("b"), "the volume has failed over");
        reads.ShouldBeGreaterThan(1, "the first read finds a renewal, so only a later one allows the failover");

        async Task<string?> VersionAsync(string letter) =>
            (await leases.FindAsync(new(Cluster.Namespace, AgentLease.NamePrefix + Cluster.Node(letter)), default))?.ResourceVersion;
    }
}
