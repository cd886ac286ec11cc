using Colo.Contracts;

namespace Colo.Control.Tests;

// The disks have three copies.
public sealed partial class VmPlannerTests
{
    private static VmInput OnThree(string primary = "a", string second = "b", string third = "c", bool isThirdInSync = true) => Alone with
    {
        Spec = Spec with { Protection = new() },
        Record = Alone.Record with { Machine = new() { Type = "q35" } },
        Disks = [Three("root", primary, second, third, isThirdInSync), Three("data", primary, second, third, isThirdInSync)],
    };

    [Theory]
    [InlineData(true, "b or c")]
    [InlineData(false, "b")]
    public void A_vm_is_protected_by_each_copy_in_sync(bool isThirdInSync, string nodes) =>
        VmPlanner.Plan(OnThree(isThirdInSync: isThirdInSync)).Reason.Message
            .ShouldBe($"Protected: runs on a, and boots again on {nodes} if a is lost");

    [Fact]
    public void A_vm_on_the_third_node_stays_and_gets_the_primaries()
    {
        VmPlan plan = VmPlanner.Plan(OnThree("b", "c", "a"));

        (plan.Next, plan.Switchovers.Count, plan.SwitchoverNode).ShouldBe((null, 2, "a"));
        VmPlanner.Plan(OnThree("b", "c", "a", isThirdInSync: false)).Switchovers.ShouldBeEmpty();
    }

    [Fact]
    public void Disks_that_have_failed_over_to_different_nodes_join_the_rebooted_vm()
    {
        VmInput lost = OnThree() with
        {
            Primary = Silent(Alone.Primary),
            Disks = [Three("root", "c", "b", "a", isThirdInSync: false), Three("data", "b", "c", "a", isThirdInSync: false)],
        };

        lost = lost with { Record = VmPlanner.Plan(lost).Next! with { KeepsMachine = null } };
        VmPlan plan = VmPlanner.Plan(lost);

        (plan.Switchovers.ShouldHaveSingleItem().Volume, plan.SwitchoverNode).ShouldBe(("data", "c"));
        VmPlanner.Plan(lost with { Disks = [lost.Disks[0], lost.Disks[0] with { Volume = "data" }] }).Next!.Primary!.Node.ShouldBe("c");
    }

    [Theory]
    [InlineData("a", "b", "c", true, "b")]
    [InlineData("ab", "b", "c", true, "c")]
    [InlineData("a", "c", "b", false, "c")]
    [InlineData("ac", "c", "b", false, null)]
    public void A_drain_migrates_to_a_schedulable_copy_in_sync(string cordoned, string second, string third, bool isInSync, string? target)
    {
        VmInput drained = OnThree("a", second, third, isInSync) with { AcceptsVms = node => !cordoned.Contains(node) };

        (VmPlanner.Plan(drained).Next?.Migration?.Node).ShouldBe(target);
    }

    [Theory]
    [InlineData("b", "The VM migrates to b"), InlineData("c", "The VM migrates to c")]
    [InlineData("a", "runs on a already"), InlineData("d", "root has no copy on d")]
    public void A_requested_migration_goes_to_the_named_node_or_says_why_not(string node, string answer) =>
        VmPlanner.Plan(OnThree() with { Request = new(VmRequest.Migrate, Alone.Now) { Node = node } })
            .Next!.LastRequest!.Message.ShouldContain(answer);

    [Fact]
    public void An_answered_request_does_not_steer_a_later_drain()
    {
        VmInput drained = OnThree() with { AcceptsVms = node => node == "b", Request = new(VmRequest.Migrate, Alone.Now) { Node = "c" } };
        VmRecord answered = drained.Record with { LastRequest = new() { Verb = VmRequest.Migrate, Time = Alone.Now } };

        VmPlanner.Plan(drained with { Record = answered }).Next!.Migration!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_vm_prefers_the_copy_on_a_node_without_its_group() =>
        VmPlanner.MemberOf(OnThree() with { Group = new("g", "vm", [new("mate", "b")], ["a", "b", "c"]) }).Other.ShouldBe("c");

    [Fact]
    public void Lockstep_refuses_a_third_copy_with_the_reason()
    {
        VmPlan plan = VmPlanner.Plan(Alone with { Disks = OnThree().Disks });

        (plan.Next, plan.Reason.Name).ShouldBe((null, "VolumeUnsuitable"));
        plan.Reason.Message.ShouldContain("root has three copies, but mode Lockstep needs two");
        VmPlanner.Plan(Pair with { Disks = OnThree().Disks }).Next.ShouldNotBeNull().Secondary.ShouldBeNull();
    }

    private static ObservedDisk Three(string name, string primary, string second, string third, bool isThirdInSync) =>
        Disk(name, primary, second) with
        {
            Others = [new(third, isThirdInSync ? SecondaryState.InSync : SecondaryState.Stale)],
            HasThirdCopy = true,
        };
}
