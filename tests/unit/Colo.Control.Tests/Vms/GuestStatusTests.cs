using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed class GuestStatusTests
{
    private static readonly VmPlan Degraded = new(VmPhase.NotProtected, new(VmStatusReason.NeedsSecondNode, "Not protected"));

    [Fact]
    public void A_full_pool_matters_more_than_the_second_copy_that_it_has_cost() =>
        TroubleOf(new() { State = VmState.Running, Message = "the VM is paused, because the pool of a disk is full" })
            .ShouldBe(new VmReason(VmStatusReason.Impaired, "The VM is paused, because the pool of a disk is full"));

    [Fact]
    public void A_sleeping_guest_is_named_also_in_lockstep() =>
        TroubleOf(new() { State = VmState.Protected, Activity = GuestActivity.Asleep })!.Name.ShouldBe(VmStatusReason.GuestAsleep);

    [Fact]
    public void A_guest_that_waits_for_its_disk_is_not_said_to_have_nothing_to_boot() =>
        TroubleOf(new() { State = VmState.Running, Activity = GuestActivity.InFirmware, StalledDisks = { new StalledDisk { Uid = "u" } } })
            .ShouldBeNull();

    private static VmReason? TroubleOf(VmReport report) => GuestStatus.TroubleOf(
        new("uid", null!, new(), [new("root") { Uid = "u" }], DateTimeOffset.UnixEpoch) { Primary = new() { Report = report } }, Degraded);
}
