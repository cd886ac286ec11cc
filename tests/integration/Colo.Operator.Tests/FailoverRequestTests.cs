using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Volumes.Requests;

namespace Colo.Operator.Tests;

public sealed class FailoverRequestTests
{
    private const string TimeKey = RequestAnnotation.Failover + RequestAnnotation.RequestedAt;
    private const string Now = "2030-01-01T12:00:00Z";

    [Fact]
    public void The_options_of_a_failover_are_read_from_its_value()
    {
        Read("3").Failover.ShouldBe(new(3));
        Read("3,recovery-point=LatestWrite").Failover.ShouldBe(new(3, RecoveryPoint.LatestWrite));
    }

    [Fact]
    public void A_forced_failover_is_accepted_for_a_volume_whose_record_is_lost() =>
        Read("0,accept-data-loss=uid").Failover.ShouldBe(new(0, ForceUid: "uid", AcceptDataLoss: true));

    [Theory]
    [InlineData("3,recovery-point=Yesterday", "LatestWrite or LastCheckpoint, not 'Yesterday'")]
    [InlineData("3,force", "expected TERM[,accept-data-loss=UID]")]
    [InlineData("0", "expected the current term")]
    public void An_invalid_value_is_refused(string value, string reason) => ShouldBeRefused(Read(value), reason);

    [Theory]
    [InlineData("colo.dev/accept-data-loss", "uid")]
    [InlineData("colo.dev/recovery-point", "LastCheckpoint")]
    public void An_option_that_an_earlier_request_left_does_not_apply_to_the_next_one(string key, string value) =>
        ShouldBeRefused(Read("3", key, value), $"{key} is not supported");

    [Theory]
    [InlineData("", "needs the annotation")]
    [InlineData("2030-01-01T14:00:00Z", "needs the annotation")]
    [InlineData("2030-01-01T11:58:00Z", "expired")]
    public void A_failover_without_the_current_time_is_refused(string time, string reason) =>
        ShouldBeRefused(Read("3", TimeKey, time), reason);

    private static void ShouldBeRefused(VolumeRequests requests, string reason)
    {
        requests.Failover.ShouldBeNull();
        requests.Unreadable.ShouldHaveSingleItem().Message.ShouldContain(reason);
    }

    private static VolumeRequests Read(string failover, string otherKey = "other", string otherValue = "") => VolumeRequests.Read(
        new Dictionary<string, string>(StringComparer.Ordinal)
        {
            [RequestAnnotation.Failover] = failover, [TimeKey] = Now, [otherKey] = otherValue,
        },
        new DateTimeOffset(2030, 1, 1, 12, 0, 0, TimeSpan.Zero), new Dictionary<RequestVerb, PendingRequest>());
}
