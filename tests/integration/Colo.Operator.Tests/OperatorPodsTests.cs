using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Drains;

namespace Colo.Operator.Tests;

public sealed class OperatorPodsTests
{
    [Theory]
    [InlineData("running", true)]
    [InlineData("upgraded", false)]
    public void The_pending_pod_of_an_upgrade_is_no_sign_of_an_eviction(string replicaSet, bool isEviction) =>
        OperatorPods.ReplacesEvicted(PodOf(replicaSet), [PodOf("running")]).ShouldBe(isEviction);

    private static Resource<Pod> PodOf(string replicaSet) =>
        new(new() { Name = "p", OwnerReferences = [new() { Uid = replicaSet, Controller = true }] }, null!);
}
