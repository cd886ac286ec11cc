using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed class VmOrderTests
{
    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly VmSpec Spec = new() { Memory = new(1 << 30), Disks = [new() { Name = "root", Volume = "root" }] };
    private static readonly SiteStop Site = new(Now, Now.AddSeconds(90));
    private static readonly VmInput Off = new(
        "uid", Spec, new(), [new("root") { Uid = "root", Primary = "a", Secondary = "b", IsInSync = true, IsProtected = true }], Now);

    private static readonly VmInput Running = Off with
    {
        Record = new() { Primary = new() { Node = "a", Token = 1, Stage = InstanceStage.Started, CreationTime = Now } },
        Primary = new() { Report = new() { State = VmState.Running }, Hosted = new(1, HostedState.Present) },
    };

    [Theory]
    [InlineData(null, 0, "waits for dc, db to start")]
    [InlineData(null, 119, "waits for dc, db to start")]
    [InlineData(null, 120, "waits for db to start")]
    [InlineData(null, 240, null)]
    [InlineData(2, 0, "waits for dc to start")]
    [InlineData(2, 120, null)]
    [InlineData(1, 0, null)]
    public void A_boot_waits_for_each_earlier_vm_for_a_limited_time(int? order, int waitedSeconds, string? wait)
    {
        VmPlan plan = VmPlanner.Plan(Among(Off, order, Other("db", 2), Other("dc", 1), Other("web", null)) with
        {
            WaitedForVms = TimeSpan.FromSeconds(waitedSeconds),
        });

        (plan.Next?.Primary is null).ShouldBe(wait is not null);
        plan.Reason.Message.ShouldContain(wait ?? "");
    }

    [Fact]
    public void The_boot_after_the_death_of_a_node_waits_in_its_pod()
    {
        VmInput moved = Off with { Record = new() { Failover = new() { Node = "a", Reboots = true, StartTime = Now } } };

        VmRecord launched = VmPlanner.Plan(Among(moved, 2, Other("dc", 1))).Next!;
        VmInput idle = moved with
        {
            Record = launched with { Primary = launched.Primary! with { Stage = InstanceStage.Started } },
            Primary = Running.Primary with { Report = new() { State = VmState.Idle } },
        };

        VmPlanner.Plan(Among(idle, 2, Other("dc", 1))).Reason.Name.ShouldBe(VmStatusReason.WaitingForVm);
        VmPlanner.PrimaryGoal(Among(idle, 2, Other("dc", 1))).ShouldBe(VmGoal.Unspecified);
        VmPlanner.PrimaryGoal(Among(idle, 2, Other("dc", 1) with { IsUp = true })).ShouldBe(VmGoal.Run);
        VmPlanner.PrimaryGoal(Among(idle, 2, Other("dc", 1)) with { WaitedForVms = Spec.StartTimeout.Value }).ShouldBe(VmGoal.Run);
        VmPlanner.Plan(Among(idle, 2, Other("web", null)) with { Site = Site }).Next!.Primary.ShouldBeNull();
    }

    [Fact]
    public void The_boot_after_the_shutdown_of_a_node_takes_its_room_before_it_waits()
    {
        VmInput left = Off with { Record = new() { LastStop = new() { Time = Now } }, IsShuttingDown = node => node == "b" };

        VmPlanner.Plan(Among(left, 2, Other("dc", 1))).Next!.Failover!.Reboots.ShouldBeTrue();
    }

    [Fact]
    public void A_shutdown_of_the_site_that_is_over_stops_no_guest() =>
        VmPlanner.Plan(Running with { Site = Site with { EndTime = Now.AddMinutes(30) }, Now = Now.AddHours(1) })
            .Phase.ShouldBe(VmPhase.Protected);

    [Fact]
    public void A_guest_that_powers_off_by_itself_during_a_shutdown_of_the_site_returns_with_it()
    {
        VmInput off = Running with { Site = Site, Primary = Running.Primary with { Report = new() { State = VmState.PoweredOff } } };

        VmRecord record = VmPlanner.Plan(off).Next!;

        VmPlanner.Plan(Off with { Record = record }).Next!.Primary.ShouldNotBeNull();
    }

    [Fact]
    public void A_guest_shuts_down_with_its_node_also_if_its_pod_ignores_the_signal() =>
        VmPlanner.Plan(Running with { IsShuttingDown = node => node == "a" }).Next!.ShutdownTime.ShouldBe(Now);

    [Fact]
    public void A_vm_is_up_when_its_agent_answers_or_its_timeout_has_passed()
    {
        VmInput late = Running with { Now = Now + Spec.StartTimeout.Value };
        ObservedInstance answering = Running.Primary with { Report = new() { State = VmState.Running, Addresses = { "192.0.2.7" } } };

        VmPlanner.IsUp(Running).ShouldBeFalse();
        VmPlanner.IsUp(late).ShouldBeTrue();
        VmPlanner.IsUp(Running with { Primary = answering }).ShouldBeTrue();
        VmPlanner.IsUp(late with { Primary = answering with { SilentFor = TimeSpan.FromSeconds(1) } }).ShouldBeFalse();
    }

    [Fact]
    public void Only_vms_of_the_same_namespace_that_should_run_are_awaited()
    {
        ProtectedVirtualMachine[] all =
        [
            Vm("shop", "own"), Vm("shop", "dc"), Vm("other", "foreign"),
            Vm("shop", "stopped") with { Spec = Spec with { Running = false } },
            Vm("shop", "powered-off") with { Status = new() { Phase = VmPhase.Stopped } },
            Vm("shop", "resuming") with { Status = new() { Phase = VmPhase.Stopped, Reason = VmStatusReason.SiteShutDown } },
        ];

        VmNeighbour.Of(all[0].Metadata, all, _ => null).Select(vm => vm.Name).ShouldBe(["dc", "resuming"]);

        static ProtectedVirtualMachine Vm(string space, string name) =>
            new() { Metadata = new() { Namespace = space, Name = name }, Spec = Spec };
    }

    [Theory]
    [InlineData(null, 0)]
    [InlineData(2, 30)]
    [InlineData(1, 60)]
    public void A_stubborn_guest_takes_only_its_share_of_the_deadline(int? order, int beginsAfterSeconds)
    {
        VmNeighbour stubborn = Other("web", null) with { Spec = Spec with { ShutdownTimeout = new(TimeSpan.FromHours(1)) } };
        VmInput input = Among(Running, order, Other("dc", 1), Other("db", 2), stubborn) with { Site = Site };

        Enumerable.Range(0, 90).First(second => VmPlanner.Plan(input with { Now = Now.AddSeconds(second) }).Next?.ShutdownTime is not null)
            .ShouldBe(beginsAfterSeconds);
    }

    [Fact]
    public void A_vm_shuts_down_as_soon_as_the_later_ones_are_off()
    {
        VmPlanner.Plan(Among(Running, 1, Other("web", null)) with { Site = Site }).Reason.Message.ShouldContain("waits for web to stop");
        VmPlanner.Plan(Among(Running, 1, Other("web", null) with { Runs = false }) with { Site = Site }).Next!.ShutdownTime.ShouldBe(Now);
    }

    [Theory]
    [InlineData(0, 60)]
    [InlineData(70, 20)]
    [InlineData(100, 60)] // no operator ran before the deadline
    public void The_deadline_shortens_the_time_of_a_guest(int beganAfterSeconds, int seconds) =>
        VmPlanner.WithinDeadline(Spec, new() { ShutdownTime = Now.AddSeconds(beganAfterSeconds) }, Site).ShutdownTimeout
            .ShouldBe(Duration.FromSeconds(seconds));

    [Fact]
    public void Nothing_boots_while_the_site_is_shut_down()
    {
        VmPlan plan = VmPlanner.Plan(Off with { Site = Site });

        (plan.Next, plan.Phase, plan.Reason.Name).ShouldBe((null, VmPhase.Stopped, VmStatusReason.SiteShutDown));
        VmPlanner.Plan(Off with { Site = Site, Request = new(VmRequest.Restart, Now) }).Next!.LastRequest!.Outcome
            .ShouldBe(RequestOutcome.Refused);
    }

    private static VmNeighbour Other(string name, int? order) => new(name, Spec with { StartOrder = order }, Runs: true, IsUp: false);

    private static VmInput Among(VmInput input, int? order, params VmNeighbour[] others) =>
        input with { Spec = Spec with { StartOrder = order }, Neighbours = () => others };
}
