using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class FollowConsumerTests
{
    private static readonly VolumeConsumer OnSecondary = new("node-b", 5, ConsumerAccess.Shared);
    private static readonly VolumeInput Due = Input(OnSecondary);

    [Fact]
    public void The_primary_moves_to_a_consumer_that_has_stayed_on_the_secondarys_node()
    {
        VolumePlanner.Plan(Due).TargetPrimary.ShouldBe("node-b");
        Moves(Due).ShouldBeTrue();
        Moves(Due with { Stalls = new() { ConsumerOnSecondary = TimeSpan.FromSeconds(9) } }).ShouldBeFalse();
    }

    [Fact]
    public void It_stays_during_a_live_migration_and_for_a_consumer_on_a_third_node()
    {
        Moves(Input(OnSecondary, new("node-a", 6, ConsumerAccess.Shared))).ShouldBeFalse();
        Moves(Due with { Fronts = [.. Due.Fronts, new("node-a", TimeSpan.Zero, ConsumerAccess.Shared)] }).ShouldBeFalse();
        Moves(Input(OnSecondary with { Node = "node-c" })).ShouldBeFalse();
    }

    [Fact]
    public void It_stays_if_the_volume_is_not_protected_or_the_consumer_has_left()
    {
        Moves(Due with { Record = Due.Record! with { SecondaryState = SecondaryState.Syncing } }).ShouldBeFalse();
        Moves(Due with { Nodes = [Given.Primary() with { Connected = false }, Given.Secondary()] }).ShouldBeFalse();
        Moves(Due with { Fronts = [new("node-b", TimeSpan.Zero)] }).ShouldBeFalse();
    }

    [Fact]
    public void It_does_not_move_to_a_node_that_is_drained() =>
        Moves(Due with { Candidates = [PlacementTests.Node("node-a"), PlacementTests.Node("node-b") with { Schedulable = false }] })
            .ShouldBeFalse();

    [Fact]
    public void A_users_choice_of_the_primary_holds_until_the_next_grant()
    {
        VolumeInput pinned = Due with { Spec = Due.Spec with { Placement = new() { PrimaryNode = "node-a" } } };

        FollowConsumer.ChosenAtRevision(Due with { Intent = new() { SwitchOverTo = "node-a" } }, Due.Record!).ShouldBe(12);
        FollowConsumer.ChosenAtRevision(Due with { Intent = new() { Failover = new(6) } }, Due.Record!).ShouldBe(12);
        Moves(pinned with { PrimaryNodeBefore = "node-b" }).ShouldBeFalse();
        Moves(Due with { PrimaryChosenAtRevision = 5 }).ShouldBeFalse();
        Moves(pinned with { PrimaryNodeBefore = "node-a", PrimaryChosenAtRevision = 4 }).ShouldBeTrue();
    }

    [Theory]
    [InlineData(14, true)]
    [InlineData(15, false)]
    [InlineData(599, false)]
    [InlineData(600, true)]
    public void An_attempt_is_given_up_soon_and_repeated_only_after_ten_minutes(int secondsSinceAttempt, bool moves) =>
        Moves(Due with { Stalls = Due.Stalls with { SinceFollowAttempt = TimeSpan.FromSeconds(secondsSinceAttempt) } }).ShouldBe(moves);

    private static VolumeInput Input(params VolumeConsumer[] consumers) =>
        Given.Input(Given.Record() with { Revision = 12, Consumers = consumers }, Given.Primary(), Given.Secondary()) with
        {
            Fronts = [.. consumers.Select(c => new ObservedFront(c.Node, TimeSpan.Zero, c.Access, c.Token))],
            Stalls = new() { ConsumerOnSecondary = TimeSpan.FromSeconds(10) },
        };

    private static bool Moves(VolumeInput input) => VolumePlanner.Plan(input).State == VolumeState.SwitchingOver;
}
