using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed partial class VmPlannerTests
{
    [Theory]
    [InlineData(true), InlineData(false)]
    public void A_guest_that_powers_off_stays_off_also_in_lockstep_and_after_a_failover_of_its_disks(bool keeperReports)
    {
        VmInput off = Settle(Pair with { Primary = keeperReports ? Reports(VmState.PoweredOff) : Exited(VmDirectory.PowerOffExitCode) });
        off = Settle(off with { Disks = Moved(2), Now = Now.AddDays(1) });

        (VmPlanner.Plan(off).Phase, VmPlanner.Plan(off).Reason.Name).ShouldBe((VmPhase.Stopped, "PoweredOff"));
        off.Record.ShouldSatisfyAllConditions(
            record => (record.Primary ?? record.Secondary).ShouldBeNull(),
            record => (record.PrimaryFailure ?? record.SecondaryFailure).ShouldBeNull(),
            record => record.LastStop!.IsForced.ShouldBeFalse());
    }

    [Fact]
    public void A_guest_that_has_powered_off_boots_after_a_request_of_any_age_or_a_change_of_its_spec()
    {
        VmInput off = Settle(Alone with { Primary = Reports(VmState.PoweredOff) });
        VmInput started = Settle(off with { Request = new(VmRequest.Start, Now.AddDays(-1)) });

        started.Record.Primary.ShouldNotBeNull();
        Settle(started with { Primary = Reports(VmState.PoweredOff) }).Record.Primary.ShouldBeNull("a request counts once");
        Settle(Settle(off with { Spec = Spec with { Running = false } }) with { Spec = Spec }).Record.Primary.ShouldNotBeNull();
    }

    [Fact]
    public void With_the_policy_Restart_a_guest_boots_again_on_its_node_without_a_failure()
    {
        VmRecord record = Settle(
            Pair with { Spec = Spec with { OnPowerOff = PowerOffPolicy.Restart }, Primary = Reports(VmState.PoweredOff) }).Record;

        (record.Term, record.Primary!.Node, record.PrimaryFailure, record.Failover).ShouldBe((2, "a", null, null));
    }

    [Fact]
    public void A_secondary_that_powers_off_first_causes_no_warning() =>
        VmPlanner.Plan(Pair with { Secondary = Reports(VmState.PoweredOff) }).Event!.IsWarning.ShouldBeFalse();

    [Theory]
    [InlineData("report"), InlineData("exit code"), InlineData("nothing")]
    public void A_guest_that_has_shut_down_with_its_pod_boots_again_without_a_failure(string evidence)
    {
        ObservedInstance seen = evidence switch { "report" => Signalled(VmState.PoweredOff), "exit code" => Exited(0), _ => new() };

        VmRecord record = Settle(Alone with { Primary = seen }).Record;

        (record.Term, record.PrimaryFailure, record.PoweredOff, record.LastStop!.IsForced).ShouldBe((2, null, null, false));
    }

    [Fact]
    public void A_qemu_that_a_signal_has_ended_is_a_forced_stop_and_boots_again()
    {
        VmRecord record = Settle(Alone with { Primary = Exited(143) }).Record;

        (record.Term, record.LastStop!.IsForced).ShouldBe((2, true));
    }

    [Fact]
    public void The_shutdown_of_a_node_shuts_its_guest_down_and_the_boot_waits_for_the_disks()
    {
        VmInput ending = Settle(Alone with { Primary = Signalled(VmState.Running), IsShuttingDown = node => node == "a" });
        VmPlanner.PrimaryGoal(ending).ShouldBe(VmGoal.ShutDown);

        VmInput ended = Settle(ending with { Primary = Signalled(VmState.PoweredOff) });
        VmPlanner.Plan(ended).Reason.Name.ShouldBe("NodeShuttingDown");
        Settle(ended with { Disks = Moved(2) }).Record.Primary!.Node.ShouldBe("b");
    }

    [Theory]
    [InlineData(VmState.Protected), InlineData(VmState.Isolated), InlineData(VmState.PoweredOff)]
    public void The_secondary_takes_over_from_a_primary_that_has_got_SIGTERM(VmState state)
    {
        VmInput moving = Settle(Pair with { Primary = Signalled(state) });
        VmPlanner.Plan(moving).Switchovers.Count.ShouldBe(2);

        Settle(moving with { Disks = Moved(2) }).Record.Primary!.Token.ShouldBe(OnB.Token);
    }

    [Fact]
    public void A_guest_that_ignores_a_shutdown_loses_its_power_and_the_status_says_so()
    {
        VmInput late = Settle(Alone with { Spec = Spec with { Running = false } }) with { Now = Now.AddMinutes(2) };

        (VmPlanner.Plan(late).Event!.Reason, VmPlanner.Plan(late).Event!.IsWarning).ShouldBe(("PowerCut", true));
        VmPlanner.Plan(Settle(late)).Reason.Message.ShouldContain("powered off");
    }

    private static ObservedInstance Exited(int code) => new() { Hosted = new(0, HostedState.Ended, "it has exited") { ExitCode = code } };

    private static ObservedInstance Signalled(VmState state)
    {
        ObservedInstance seen = Reports(state);
        seen.Report!.IsTerminating = true;
        return seen;
    }
}
