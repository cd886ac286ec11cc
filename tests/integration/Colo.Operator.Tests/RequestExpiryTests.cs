using Colo.Control;
using Colo.Operator.Requests;

namespace Colo.Operator.Tests;

/// <summary>A request that waited for an operator must not surprise the user who made it.</summary>
public sealed class RequestExpiryTests
{
    private static readonly DateTimeOffset Made = new(2026, 1, 1, 12, 0, 0, TimeSpan.Zero);
    private readonly HashSet<string> taken = new(StringComparer.Ordinal);

    [Fact]
    public void A_request_that_no_operator_took_up_in_time_is_refused_as_expired()
    {
        VolumeRequests requests = Read(VolumeIntent.RequestLifetime + TimeSpan.FromSeconds(1));

        requests.Failover.ShouldBeNull();
        requests.Unreadable.ShouldHaveSingleItem().Message.ShouldStartWith("expired");
    }

    [Fact]
    public void A_request_that_was_taken_up_in_time_is_worked_on_for_as_long_as_it_takes()
    {
        Read(TimeSpan.FromSeconds(1)).Failover.ShouldNotBeNull();

        Read(TimeSpan.FromHours(1)).Failover.ShouldNotBeNull();
    }

    [Fact]
    public void A_request_without_a_time_does_not_expire() =>
        VolumeRequests.Read(new Dictionary<string, string>(StringComparer.Ordinal) { [RequestAnnotation.Failover] = "3" }, Made, taken)
            .Failover.ShouldNotBeNull();

    [Fact]
    public void Of_many_requests_only_the_present_one_is_remembered_and_no_long_text()
    {
        for (int i = 0; i < 10; i++)
        {
            string id = new((char)('a' + i), 100_000);
            VolumeRequests.Read(new Dictionary<string, string>(StringComparer.Ordinal) { [RequestAnnotation.Verify] = id }, Made, taken);
        }

        taken.ShouldHaveSingleItem().Length.ShouldBeLessThan(500);
    }

    private VolumeRequests Read(TimeSpan age) => VolumeRequests.Read(
        new Dictionary<string, string>(StringComparer.Ordinal)
        {
            [RequestAnnotation.Failover] = "3", [RequestAnnotation.Failover + RequestAnnotation.RequestedAt] = Made.ToString("O"),
        },
        Made + age,
        taken);
}
