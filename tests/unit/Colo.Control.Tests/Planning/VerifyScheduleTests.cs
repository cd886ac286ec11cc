using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class VerifyScheduleTests
{
    private const long Limit = 64 << 20;

    private static readonly TimeSpan Week = TimeSpan.FromDays(7);
    private static readonly DateTimeOffset Now = new(2026, 5, 1, 12, 0, 0, TimeSpan.Zero);

    [Fact]
    public void It_is_due_once_in_each_interval_at_a_moment_of_the_volume()
    {
        DateTimeOffset[] due =
        [
            .. Enumerable.Range(0, 3 * 7 * 24).Select(hour => Now.AddHours(hour))
            .Where(now => Action(Last(now.AddHours(-1)), now) is not null),
        ];
        due.Length.ShouldBe(3);
        (due[1] - due[0]).ShouldBe(Week);
        (due[2] - due[1]).ShouldBe(Week);

        // Two volumes do not begin together.
        Enumerable.Range(0, 7 * 24).Select(hour => Now.AddHours(hour))
            .Single(now => Action(Last(now.AddHours(-1)), now, uid: "0b6ee35e-2bd6-4cb6-a9e5-000000000002") is not null)
            .ShouldNotBe(due[0]);
    }

    [Fact]
    public void A_moment_that_was_missed_is_made_up_for() =>
        Action(Last(Now - Week), Now).ShouldBe(new VolumeAction.Verify("node-a", 7));

    [Theory]
    [InlineData(0)]
    [InlineData(365)]
    public void After_an_end_in_the_future_it_is_still_due_once_in_each_interval(int daysThatThePrimaryStaysAhead)
    {
        VerifyStatus reported = Report(Now.AddYears(1));
        VerifyStatus? stored = reported;
        int runs = 0;
        for (DateTimeOffset now = Now; now <= Now + (3 * Week); now = now.AddHours(1))
        {
            stored = VerifySchedule.WithoutFutureEnd(reported, stored, now);
            if (Action(stored, now) is not null)
            {
                reported = Report(now.AddDays(daysThatThePrimaryStaysAhead));
                runs++;
            }
        }

        runs.ShouldBe(3);

        static VerifyStatus Report(DateTimeOffset time) => Last(time) with { Started = time };
    }

    [Fact]
    public void A_volume_that_was_never_verified_waits_for_its_moment()
    {
        Action(null, Now, since: Now.AddMinutes(-1)).ShouldBeNull();
        Action(null, Now, since: Now - Week).ShouldNotBeNull();
    }

    [Theory]
    [InlineData(VerifyState.Interrupted)]
    [InlineData(VerifyState.Failed)]
    [InlineData(VerifyState.NotSupported)]
    public void One_that_did_not_complete_is_repeated_a_day_later(VerifyState state)
    {
        VerifyStatus ended = Last(Now - Week) with { State = state, Ended = Now };
        Action(ended, Now.AddHours(23)).ShouldBeNull();
        Action(ended, Now.AddHours(24)).ShouldNotBeNull();
    }

    [Theory]
    [InlineData(VerifyState.Interrupted, 0, 1)]
    [InlineData(VerifyState.Failed, 59, 0)]
    [InlineData(VerifyState.Failed, 60, 1)]
    public void One_that_the_primary_wants_is_repeated_a_minute_after_a_failure(VerifyState state, int seconds, int actions)
    {
        ObservedReplica primary = Given.Primary() with { VerifyBytesPerSecond = Limit, VerifyWanted = true };
        Plan(Last(Now) with { State = state }, Now.AddSeconds(seconds), Spec(), VolumeIntent.None, primary, Given.Uid, Now)
            .Actions.Count.ShouldBe(actions);
    }

    [Fact]
    public void An_interval_of_zero_means_only_on_request()
    {
        ReplicatedVolumeSpec spec = Spec() with { Verify = new VerifySpec { Interval = default } };
        Action(Last(Now - (Week * 10)), Now, spec).ShouldBeNull();
        Action(Last(Now), Now, spec, new VolumeIntent { Verify = "mine" })
            .ShouldBe(new VolumeAction.Verify("node-a", 7, "mine", IsRequested: true));
    }

    [Fact]
    public void While_one_runs_only_its_limit_is_changed()
    {
        VerifyStatus running = Last(Now - Week) with { Id = "first", State = VerifyState.Running };
        Action(running, Now, intent: new VolumeIntent { Verify = "second" }).ShouldBeNull();
        Action(running, Now, Spec() with { Verify = new VerifySpec { MaxBytesPerSecond = 5 } })
            .ShouldBe(new VolumeAction.Verify("node-a", 7, "first"));
    }

    [Theory]
    [InlineData(null, false)]
    [InlineData("keep-other:1", false)]
    [InlineData("mine", true)]
    public void A_primary_that_saves_no_blocks_verifies_only_on_request(string? request, bool runs)
    {
        ObservedReplica older = Given.Primary() with { VerifyBytesPerSecond = Limit, IsAgentOutdated = true, VerifyWanted = true };

        Plan(Last(Now - Week), Now, Spec(), new VolumeIntent { Verify = request }, older, Given.Uid, Now).Actions.Any().ShouldBe(runs);
    }

    [Fact]
    public void Damage_that_lasts_starts_a_verify() =>
        VolumePlanner.Plan(Input(Last(Now), Now, Spec(), VolumeIntent.None, Given.Primary() with { VerifyBytesPerSecond = Limit },
            Given.Uid, Now) with
        {
            Damage = DamageState.NeedsVerify,
        }).Actions.ShouldBe([new VolumeAction.Verify("node-a", 7)]);

    [Fact]
    public void Copies_that_are_not_in_sync_are_not_compared() =>
        VolumePlanner.Plan(Input(Last(Now - Week), Now, Spec(), VolumeIntent.None, Given.Primary() with { VerifyBytesPerSecond = Limit },
            Given.Uid, Now) with
        {
            Record = Given.Record(SecondaryState.Syncing),
        }).Actions.ShouldBeEmpty();

    private static ReplicatedVolumeSpec Spec() => Given.Spec() with { Checkpoint = new CheckpointSpec { Interval = default(Duration) } };

    private static VerifyStatus Last(DateTimeOffset completed) =>
        new() { Id = "last", State = VerifyState.Completed, Ended = completed, LastCompleted = completed };

    private static VolumeAction? Action(
        VerifyStatus? latest, DateTimeOffset now, ReplicatedVolumeSpec? spec = null, VolumeIntent? intent = null, string uid = Given.Uid,
        DateTimeOffset? since = null) =>
        Plan(latest, now, spec ?? Spec(), intent ?? VolumeIntent.None, Given.Primary() with { VerifyBytesPerSecond = Limit }, uid,
            since ?? now).Actions.SingleOrDefault();

    private static VolumePlan Plan(
        VerifyStatus? latest, DateTimeOffset now, ReplicatedVolumeSpec spec, VolumeIntent intent, ObservedReplica primary, string uid,
        DateTimeOffset since) =>
        VolumePlanner.Plan(Input(latest, now, spec, intent, primary, uid, since));

    private static VolumeInput Input(
        VerifyStatus? latest, DateTimeOffset now, ReplicatedVolumeSpec spec, VolumeIntent intent, ObservedReplica primary, string uid,
        DateTimeOffset since) =>
        new(uid, spec, Given.Record(), [primary, Given.Secondary()], intent) { Verify = latest, Now = now, ObservedSince = since };
}
