using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Planning;

public sealed class FollowedSecondaryTests
{
    private static readonly ReplicatedVolumeSpec Spec = Given.Spec() with { Checkpoint = new() };
    private static readonly VolumeRecord Record = Given.Record() with { RecordId = "r1", Initialized = true, Revision = 12 };
    private static readonly ObservedReplica Primary = Given.Primary() with { SinceCheckpoint = TimeSpan.FromHours(1) };

    private static readonly ObservedReplica Followed = Given.Secondary() with
    {
        FollowerToken = 2, KeepsCheckpoint = false, IsVmDiskReadOnly = true, HoldsCheckpoint = true, CheckpointWanted = true,
    };

    [Fact]
    public void The_checkpoint_of_a_follower_is_dropped_only_after_it_has_ended()
    {
        Given.Plan(Record, Primary, Followed, Spec).Actions.ShouldBeEmpty();
        Given.Plan(Record, Primary, Followed with { FollowerToken = 0 }, Spec).Actions
            .ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.Checkpoint>();
    }

    [Fact]
    public void A_switchover_omits_the_checkpoint_that_a_followed_secondary_would_refuse() =>
        Given.Plan(Record, Primary, Followed, Spec, VolumeIntent.None with { SwitchOverTo = "node-b" }).Actions
            .Select(action => action.GetType()).ShouldBe([typeof(VolumeAction.CheckCandidate), typeof(VolumeAction.HoldWrites)]);

    [Theory]
    [InlineData(2, 0)]
    [InlineData(0, 60)]
    public void A_promotion_that_waits_for_a_follower_is_no_stall(long followerToken, int heldSeconds)
    {
        FakeTimeProvider time = new();
        StallTimers timers = new(time);
        VolumeRecord moved = Record.TakenOver("node-b", SecondaryState.InSync);
        ObservedReplica[] replicas = [Primary, Followed with { FollowerToken = followerToken }];
        timers.Update(moved, isLost: false, replicas);

        time.Advance(TimeSpan.FromSeconds(60));

        timers.Update(moved, isLost: false, replicas).PrimaryHeld.ShouldBe(TimeSpan.FromSeconds(heldSeconds));
    }
}
