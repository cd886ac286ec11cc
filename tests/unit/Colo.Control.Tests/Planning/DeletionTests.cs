using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Planning;

public sealed class DeletionTests
{
    private static readonly VolumeIntent Delete = VolumeIntent.None with { Delete = true };

    [Fact]
    public void Each_node_that_answers_deletes_its_replica_and_the_record_goes_last() =>
        Plan(null, Given.Primary(), Given.Secondary()).Actions.ShouldBe(
            [
                new VolumeAction.DeleteReplica("node-a", 7, null), new VolumeAction.DeleteReplica("node-b", 7, null),
                new VolumeAction.DeleteRecord(),
            ]);

    [Fact]
    public void A_silent_node_is_waited_for_while_the_others_are_cleared()
    {
        VolumePlan plan = Plan(TimeSpan.FromMinutes(5), Given.Primary(), Given.Silent("node-b", 299));

        plan.Actions.ShouldBe([new VolumeAction.DeleteReplica("node-a", 7, null)]);
        plan.Deletion!.Waiting.ShouldBe(["node-b"]);
    }

    [Fact]
    public void A_node_that_is_dead_for_the_grace_period_is_given_up_by_name()
    {
        VolumePlan plan = Plan(TimeSpan.FromMinutes(5), Given.Primary(), Given.Silent("node-b", 300));

        plan.Actions.ShouldBe([new VolumeAction.DeleteReplica("node-a", 7, null), new VolumeAction.DeleteRecord()]);
        plan.Deletion!.GivenUp.ShouldBe(["node-b"]);
        plan.Message.ShouldContain("Skipped node-b");
    }

    [Theory]
    [InlineData(299, false, false)]
    [InlineData(300, false, true)]
    [InlineData(300, true, false)]
    public void A_failed_pool_is_skipped_after_the_grace_period_unless_its_replica_is_open(int seconds, bool isOpen, bool isSkipped)
    {
        ObservedReplica replica = isOpen ? Given.Secondary() : Given.Empty("node-b");

        VolumePlan plan = Plan(TimeSpan.FromMinutes(5), Given.Primary(), replica with { PoolFailingFor = TimeSpan.FromSeconds(seconds) });

        plan.Deletion!.GivenUp.Any().ShouldBe(isSkipped);
        plan.Actions.Contains(new VolumeAction.DeleteReplica("node-b", 7, null)).ShouldBe(!isSkipped);
    }

    [Fact]
    public void Without_a_grace_period_it_waits_for_ever() =>
        Plan(null, Given.Primary(), Given.Silent("node-b", 1e6)).Deletion!.Waiting.ShouldBe(["node-b"]);

    [Fact]
    public void A_volume_that_never_got_a_record_is_cleared_from_the_nodes_that_were_to_hold_it()
    {
        VolumeInput input = new(Given.Uid, Given.Spec(), null, [Given.Empty("node-a")], Delete) { Holders = ["node-a"] };

        VolumePlanner.Plan(input).Actions.ShouldBe([new VolumeAction.DeleteReplica("node-a", 1, null)]);
    }

    [Fact]
    public void Each_kind_of_user_holds_the_deletion_and_is_named()
    {
        foreach ((VolumeUse use, string awaited) in new (VolumeUse, string)[]
        {
            (new() { HasPersistentVolume = true }, "its claim and its PersistentVolume"), (new() { Vm = "erp" }, "the VM erp"),
            (new() { MayHaveVm = true }, "the operator can read all VMs"), (new() { HasGuest = true }, "its NBD guest"),
            (new() { CloneName = "copy" }, "it is copied to copy"), (new() { Snapshots = "its snapshots" }, "its snapshots"),
        })
        {
            VolumePlan plan = VolumePlanner.Plan(
                new VolumeInput(Given.Uid, Given.Spec(), Given.Record(), [Given.Primary(), Given.Secondary()], Delete) { Use = use });

            plan.Deletion.ShouldBeNull();
            plan.Message.ShouldContain($"The deletion waits until {awaited}");
        }
    }

    [Theory]
    [InlineData(0, 0, false)]
    [InlineData(20, 19, true)]
    [InlineData(20, 20, false)]
    [InlineData(600, 59, true)]
    [InlineData(600, 60, false)]
    public void A_guest_may_stay_away_as_long_as_it_has_held_the_deletion_up_to_a_minute(int heldSeconds, int awaySeconds, bool holds)
    {
        FakeTimeProvider time = new();
        GuestHold guest = new(time);
        guest.Update(isConnected: true);
        time.Advance(TimeSpan.FromSeconds(heldSeconds));
        guest.Update(isConnected: true);

        time.Advance(TimeSpan.FromSeconds(awaySeconds));

        guest.Update(isConnected: false).ShouldBe(holds);
    }

    private static VolumePlan Plan(TimeSpan? grace, ObservedReplica a, ObservedReplica b) =>
        VolumePlanner.Plan(new VolumeInput(Given.Uid, Given.Spec(), Given.Record(), [a, b], Delete) { DeadNodeGrace = grace });
}
