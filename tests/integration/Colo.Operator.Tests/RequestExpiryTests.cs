using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Volumes;
using Colo.Operator.Volumes.Requests;

namespace Colo.Operator.Tests;

/// <summary>A request that waited for an operator must not surprise the user who made it.</summary>
public sealed class RequestExpiryTests
{
    private static readonly DateTimeOffset Made = new(2026, 1, 1, 12, 0, 0, TimeSpan.Zero);
    private readonly Dictionary<RequestVerb, PendingRequest> taken = [];

    [Fact]
    public void A_request_that_no_operator_took_up_in_time_is_refused_as_expired()
    {
        VolumeRequests requests = Read(VolumeIntent.RequestLifetime + TimeSpan.FromSeconds(1));

        requests.Failover.ShouldBeNull();
        requests.Unreadable.ShouldHaveSingleItem().Message.ShouldStartWith("expired");
    }

    [Theory]
    [InlineData(null, true)]
    [InlineData(2, true)]
    [InlineData(3, true)]
    [InlineData(4, false)]
    public void A_failover_that_was_read_in_time_expires_unless_it_has_changed_the_record(int? term, bool expires)
    {
        Read(TimeSpan.FromSeconds(1)).Failover.ShouldNotBeNull();

        VolumeRecord? record = term is null ? null : new("v", term.Value, "a", "b", SecondaryState.InSync);
        (Read(TimeSpan.FromHours(1), record).Failover is null).ShouldBe(expires);
    }

    [Fact]
    public void The_planner_learns_the_age_of_a_failover_that_has_changed_the_record() =>
        Read(TimeSpan.FromHours(1), new("v", 4, "a", "b", SecondaryState.Stale)).ToIntent(isBeingDeleted: false).RequestedAt.ShouldBe(Made);

    [Fact]
    public void Each_request_without_a_time_expires_a_minute_after_it_was_first_read()
    {
        Dictionary<string, string> annotations = new(StringComparer.Ordinal) { [RequestAnnotation.Switchover] = "b" };
        VolumeRequests.Read(annotations, Made, taken).SwitchOverTo.ShouldNotBeNull();
        annotations[RequestAnnotation.Resync] = "b";
        VolumeRequests.Read(annotations, Made.AddSeconds(30), taken).Unreadable.ShouldBeEmpty();

        VolumeRequests later = VolumeRequests.Read(annotations, Made.AddSeconds(61), taken);

        later.SwitchOverTo.ShouldBeNull();
        later.Resync.ShouldBe("b");
    }

    [Fact]
    public void Of_many_requests_only_the_present_one_is_remembered_and_no_long_text()
    {
        for (int i = 0; i < 10; i++)
        {
            string id = new((char)('a' + i), 100_000);
            VolumeRequests.Read(new Dictionary<string, string>(StringComparer.Ordinal) { [RequestAnnotation.Verify] = id }, Made, taken);
        }

        taken.ShouldHaveSingleItem().Value.Text.Length.ShouldBeLessThan(500);
    }

    [Theory]
    [InlineData("11", "12")] // the informer lags
    [InlineData("13", "13")]
    [InlineData("5", "5")] // the cluster was restored
    public void A_lagging_informer_does_not_bring_an_answered_request_back(string informed, string used)
    {
        static Resource<ReplicatedVolume> At(string version) => new(new() { Name = "v", ResourceVersion = version }, null!);
        VolumeSession session = new("v", null!, null!);
        session.Begin(At("10"));
        session.Wrote(At("12"));

        session.Begin(At(informed));

        session.Volume.ResourceVersion.ShouldBe(used);
    }

    private VolumeRequests Read(TimeSpan age, VolumeRecord? record = null) => VolumeRequests.Read(
        new Dictionary<string, string>(StringComparer.Ordinal)
        {
            [RequestAnnotation.Failover] = "3", [RequestAnnotation.Failover + RequestAnnotation.RequestedAt] = Made.ToString("O"),
        },
        Made + age,
        taken,
        record);
}
