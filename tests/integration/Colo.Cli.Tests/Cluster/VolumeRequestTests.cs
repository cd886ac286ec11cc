using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Tests.Cluster;

public sealed class VolumeRequestTests
{
    [Fact]
    public void The_options_of_a_failover_are_part_of_its_value()
    {
        VolumeRequest.FailOver(3, acceptDataLoss: null, recoveryPoint: null).Value.ShouldBe("3");
        VolumeRequest.FailOver(3, "uid", RecoveryPoint.LatestWrite).Value.ShouldBe("3,accept-data-loss=uid,recovery-point=LatestWrite");
    }
}
