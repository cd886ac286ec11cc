using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Requests;

namespace Colo.Operator.Tests;

public sealed class FailoverRequestTests
{
    [Fact]
    public void A_failover_goes_to_the_recovery_point_beside_it_and_is_refused_if_there_is_no_such_point()
    {
        Read("LatestWrite").Failover!.RecoveryPoint.ShouldBe(RecoveryPoint.LatestWrite);
        Read(null).Failover!.RecoveryPoint.ShouldBeNull();

        VolumeRequests wrong = Read("Yesterday");
        wrong.Failover.ShouldBeNull();
        wrong.Unreadable.ShouldHaveSingleItem().Message.ShouldContain("LatestWrite or LastCheckpoint, not 'Yesterday'");
    }

    [Fact]
    public void A_forced_failover_is_accepted_for_a_volume_whose_record_is_lost()
    {
        Dictionary<string, string> annotations = new(StringComparer.Ordinal)
        {
            [RequestAnnotation.Failover] = "0", [RequestAnnotation.AcceptDataLoss] = "uid",
        };

        VolumeRequests.Read(annotations, DateTimeOffset.UnixEpoch, new Dictionary<RequestVerb, PendingRequest>())
            .Failover.ShouldNotBeNull().ForceUid.ShouldBe("uid");
    }

    private static VolumeRequests Read(string? point)
    {
        Dictionary<string, string> annotations = new(StringComparer.Ordinal) { [RequestAnnotation.Failover] = "3" };
        if (point is not null)
        {
            annotations.Add(RequestAnnotation.RecoveryPoint, point);
        }

        return VolumeRequests.Read(annotations, DateTimeOffset.UnixEpoch, new Dictionary<RequestVerb, PendingRequest>());
    }
}
