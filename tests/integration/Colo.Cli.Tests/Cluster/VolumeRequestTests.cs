using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Cli.Cluster;

namespace Colo.Cli.Tests.Cluster;

public sealed class VolumeRequestTests
{
    [Fact]
    public void A_failover_carries_the_recovery_point_and_otherwise_removes_the_one_of_an_earlier_request()
    {
        Annotations(RecoveryPoint.LatestWrite)["colo.dev/recovery-point"]!.GetValue<string>().ShouldBe("LatestWrite");

        JsonObject without = Annotations(null);
        without.ContainsKey("colo.dev/recovery-point").ShouldBeTrue();
        without["colo.dev/recovery-point"].ShouldBeNull("a merge patch removes what is null");
    }

    private static JsonObject Annotations(RecoveryPoint? point) =>
        VolumeRequest.FailOver(3, acceptDataLoss: null, point).MergePatch("uid")["metadata"]!["annotations"]!.AsObject();
}
