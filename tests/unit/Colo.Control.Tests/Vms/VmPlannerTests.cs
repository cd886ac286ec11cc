using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed partial class VmPlannerTests
{
    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly VmSpec Spec = new()
    {
        Memory = ByteQuantity.FromGibibytes(1),
        Disks = [new() { Name = "root", Volume = "root" }, new() { Name = "data", Volume = "data" }],
        Networks = [new() { Name = "lan", Bridge = "br0" }],
        Protection = new() { Mode = ProtectionMode.Lockstep },
    };

    private static readonly VmInstance OnA = new() { Node = "a", Token = 1, Stage = InstanceStage.Started };
    private static readonly VmInstance OnB = new() { Node = "b", Token = 2, Stage = InstanceStage.InSync };
    private static readonly VmInput New = new("uid", Spec, new(), [Disk("root", "a", "b"), Disk("data", "a", "b")], Now);

    private static readonly VmInput Alone = New with
    {
        Record = new() { Term = 1, LastToken = 2, Primary = OnA }, Primary = Reports(VmState.Running),
    };

    private static readonly VmInput Pair = Alone with
    {
        Record = Alone.Record with { Secondary = OnB }, Primary = Reports(VmState.Protected), Secondary = Reports(VmState.Following),
    };

    private static readonly VmInput PrimaryDead = Pair with { Primary = Silent(Pair.Primary), Secondary = Reports(VmState.Isolated) };

    [Fact]
    public void A_vm_boots_on_the_primary_of_its_first_disk_with_a_token_above_all_earlier_ones()
    {
        VmRecord record = VmPlanner.Plan(New).Next.ShouldNotBeNull();

        (record.Primary!.Node, record.Primary.Token).ShouldBe(("a", Now.ToUnixTimeMilliseconds()));
        record.Machine!.Networks[0].Mac.ShouldNotBeNull().ShouldMatch("^52(:[0-9a-f]{2}){5}$");
        VmPlanner.Plan(New with { Record = new() { LastToken = long.MaxValue - 1 } }).Next!.Primary!.Token.ShouldBe(long.MaxValue);
    }

    [Fact]
    public void A_vm_whose_volume_is_missing_waits_and_says_so() =>
        VmPlanner.Plan(New with { Disks = [New.Disks[0], ObservedDisk.Of("data", null, null)] }).Reason
            .ShouldBe(new("VolumeMissing", "Not running: the volume data does not exist"));

    [Fact]
    public void The_secondary_starts_on_the_secondary_of_the_disks() => VmPlanner.Plan(Alone).Next!.Secondary!.Node.ShouldBe("b");

    [Fact]
    public void A_vm_shuts_down_when_its_disks_have_left_its_node() =>
        VmPlanner.Plan(Alone with { Disks = [Disk("root", "b", "c"), Disk("data", "b", "c")] }).Next.ShouldNotBeNull()
            .ShutdownTime.ShouldBe(Now);

    [Fact]
    public void A_vm_that_has_lost_one_disk_boots_again_on_the_node_that_has_all()
    {
        VmInput apart = Alone with { Disks = [Disk("root", "a", "b"), Disk("data", "b", "c")] };

        VmPlanner.Plan(apart).Next.ShouldNotBeNull().ShutdownTime.ShouldBe(Now);
        VmPlanner.Plan(apart with { Record = apart.Record with { Primary = null } }).Next!.Primary!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_vm_whose_disks_have_left_keeps_running_if_it_could_not_boot_beside_them() =>
        Settle(Alone with { Disks = [Disk("root", "c", "b"), Disk("data", "d", "e")] }).Record.ShutdownTime.ShouldBeNull();

    [Fact]
    public void No_secondary_starts_on_a_cordoned_node() =>
        VmPlanner.Plan(Alone with { AcceptsVms = node => node != "b" }).Reason.Name.ShouldBe("NeedsSecondNode");

    [Fact]
    public void Disks_on_different_nodes_leave_the_vm_unprotected() =>
        VmPlanner.Plan(Alone with { Disks = [Disk("root", "a", "b"), Disk("data", "a", "c")] }).Reason.Name.ShouldBe("DisksApart");

    [Fact]
    public void A_disk_whose_secondary_is_on_the_node_of_the_vm_is_switched_over() =>
        VmPlanner.Plan(Alone with { Disks = [Disk("root", "a", "b"), Disk("data", "b", "a")] }).Switchovers.ShouldHaveSingleItem()
            .Volume.ShouldBe("data");

    [Fact]
    public void A_secondary_may_take_over_only_after_both_keepers_have_reported_this_lockstep()
    {
        VmInput starting = Pair with { Record = Pair.Record with { Secondary = OnB with { Stage = InstanceStage.Started } } };

        VmPlanner.Plan(starting).Next!.Secondary!.Stage.ShouldBe(InstanceStage.InSync);
        VmPlanner.Plan(starting with { Primary = Reports(VmState.Copying) }).Next.ShouldBeNull();
        VmPlanner.Plan(starting with { Primary = Reports(VmState.Protected, secondary: 1) }).Next.ShouldBeNull();
        Settle(starting with { Primary = Silent(Reports(VmState.Copying)), Disks = Moved(2) }).Record.Primary!.Token.ShouldNotBe(OnB.Token);
    }

    [Fact]
    public void The_secondary_takes_over_only_when_all_disks_have_moved()
    {
        Settle(PrimaryDead).Record.ShouldBe(PrimaryDead.Record);

        VmInput half = Settle(PrimaryDead with { Disks = Moved(1) });
        (half.Record.Primary, half.Record.Secondary).ShouldBe((OnA, OnB));
        VmPlanner.Plan(half).Switchovers.ShouldHaveSingleItem().Volume.ShouldBe("data");

        VmRecord record = Settle(half with { Disks = Moved(2) }).Record;
        (record.Primary!.Token, record.Secondary, record.Term).ShouldBe((OnB.Token, null, 2));
    }

    [Fact]
    public void The_secondary_is_dropped_if_one_disk_cannot_move()
    {
        VmInput input = Settle(Pair with { Disks = [Moved(1)[0], Disk("data", "a", "b") with { IsInSync = false, IsProtected = false }] });

        (input.Record.Primary, input.Record.Secondary).ShouldBe((OnA, null));
        VmPlanner.PrimaryGoal(input).ShouldBe(VmGoal.Run);
    }

    [Fact]
    public void A_silent_secondary_is_dropped_only_if_the_primary_answers()
    {
        VmInput silent = Pair with { Secondary = Silent(Pair.Secondary) };

        Settle(silent).Record.Secondary.ShouldBeNull();
        Settle(silent with { Primary = Silent(Pair.Primary) }).Record.Secondary.ShouldBe(OnB);
    }

    [Fact]
    public void If_the_two_vms_cannot_reach_each_other_only_the_primary_continues()
    {
        VmInput cut = Pair with { Primary = Reports(VmState.Isolated), Secondary = Reports(VmState.Isolated) };

        VmPlanner.PrimaryGoal(cut).ShouldBe(VmGoal.Protect);
        (Settle(cut).Record.Primary, Settle(cut).Record.Secondary).ShouldBe((OnA, null));
    }

    [Fact]
    public void A_crashed_primary_moves_the_disks_to_its_secondary()
    {
        VmInput crashed = Settle(Pair with { Primary = Reports(VmState.Failed) });

        (crashed.Record.Primary, crashed.Record.Secondary).ShouldBe((null, OnB));
        VmPlanner.Plan(crashed).Switchovers.Count.ShouldBe(2);
    }

    [Fact]
    public void The_vm_boots_again_if_the_disks_do_not_move_in_time()
    {
        VmInput late = Settle(Pair with { Primary = Reports(VmState.Failed) }) with { Now = Now + (2 * VmPlanner.MoveTimeout) };

        Settle(late).Record.Primary.ShouldNotBeNull().Stage.ShouldBe(InstanceStage.Launching);
    }

    [Fact]
    public void A_new_control_plane_moves_the_disks_before_it_gives_up_the_secondary()
    {
        VmInput late = Settle(Pair with { Primary = Reports(VmState.Failed) }) with { Now = Now + (2 * VmPlanner.MoveTimeout) };

        VmPlanner.Plan(late with { ReconciledFor = TimeSpan.Zero }).Switchovers.ShouldNotBeEmpty();
    }

    [Fact]
    public void The_secondary_waits_as_long_as_a_volume_waits_for_the_dead_node()
    {
        VmInput late = Settle(Pair with { Primary = Reports(VmState.Failed) }) with { Now = Now + (2 * VmPlanner.MoveTimeout) };

        Settle(late with { Disks = [.. late.Disks.Select(disk => disk with { IsProtected = false })] }).Record.Secondary.ShouldBe(OnB);
    }

    [Fact]
    public void A_silent_secondary_does_not_replace_a_living_primary() =>
        Settle(Pair with { Secondary = Silent(Pair.Secondary), Disks = Moved(2) }).Record.Primary.ShouldBe(OnA);

    [Fact]
    public void A_secondary_with_another_qemu_is_dropped_before_the_copy()
    {
        VmInput other = Pair with
        {
            Record = Pair.Record with { Secondary = OnB with { Stage = InstanceStage.Started } },
            Primary = Reports(VmState.Running, secondary: 0),
            Secondary = Pair.Secondary with { Report = new() { State = VmState.Listening, Qemu = "12" } },
        };

        VmPlanner.PrimaryGoal(other).ShouldBe(VmGoal.Unspecified);
        VmPlanner.Plan(Settle(other)).Reason.Message.ShouldContain("different QEMU builds: 11 on a, 12 on b");
    }

    [Fact]
    public void A_forced_failover_of_a_disk_boots_the_vm_again()
    {
        VmInput forced = Pair with
        {
            Record = Pair.Record with { Machine = VmPlanner.Plan(New).Next!.Machine },
            Disks = [.. Moved(2).Select(disk => disk with { Term = 2, RollbackTerm = 2 })],
        };

        Settle(forced).Record.Primary.ShouldNotBeNull().Stage.ShouldBe(InstanceStage.Launching);
    }

    [Fact]
    public void A_rebuilt_record_of_a_term_that_the_vm_has_used_does_not_end_it()
    {
        VmInput used = Settle(Pair with
        {
            Record = Pair.Record with { Machine = VmPlanner.Plan(New).Next!.Machine },
            Disks = [.. Pair.Disks.Select(disk => disk with { Term = 3 })],
        });

        Settle(used with { Disks = [.. used.Disks.Select(disk => disk with { RollbackTerm = 3 })] }).Record.ShouldBe(used.Record);
    }

    [Fact]
    public void A_vm_with_remote_disks_survives_a_restart_of_its_agent() =>
        Settle(Alone with { Primary = Silent(Alone.Primary) with { HadRemoteDisks = true }, Disks = Moved(2) })
            .Record.Primary.ShouldBe(OnA);

    [Theory]
    [InlineData(0), InlineData(1)]
    public void A_vm_gives_up_if_it_cannot_reach_the_disks_that_serve_on_another_node(long linkedTerm)
    {
        VmInput cut = Stalled(linkedTerm);

        VmPlanner.Plan(cut).Reason.Name.ShouldBe("DiskStalled");
        VmPlanner.PrimaryGoal(cut with { CutOffFor = TimeSpan.Zero }).ShouldBe(VmGoal.Run);
        VmPlanner.PrimaryGoal(cut).ShouldBe(VmGoal.GiveUp);
    }

    [Fact]
    public void A_vm_keeps_waiting_for_its_disk_if_a_boot_would_not_help()
    {
        VmInput cut = Stalled(linkedTerm: 0);
        ObservedDisk down = cut.Disks[1] with { Obstacle = new("VolumeNotReady", "") };

        VmPlanner.PrimaryGoal(Stalled(linkedTerm: 2)).ShouldBe(VmGoal.Run, "the disk is only slow");
        VmPlanner.PrimaryGoal(cut with { Disks = [cut.Disks[0], down] }).ShouldBe(VmGoal.Run, "the disk does not serve");
        VmPlanner.PrimaryGoal(cut with { Disks = [Alone.Disks[0], cut.Disks[1]] }).ShouldBe(VmGoal.Run, "one disk has stayed");
    }

    [Fact]
    public void The_disks_move_after_a_slow_shutdown()
    {
        VmInput restart = Alone with { Spec = Spec with { Protection = new() }, Request = new(VmRequest.Failover, Now) };

        VmPlanner.Plan(Settle(Settle(restart) with { Now = Now + TimeSpan.FromMinutes(2) })).Switchovers.Count.ShouldBe(2);
    }

    [Fact]
    public void A_restored_record_continues_above_the_revision_that_the_keeper_has_seen()
    {
        ObservedInstance keeper = Reports(VmState.Isolated, secondary: 3);
        keeper.Report!.Revision = 9;

        VmRecord next = VmPlanner.Plan(Pair with { Primary = keeper }).Next.ShouldNotBeNull();

        (next.Revision, next.Primary, next.Secondary).ShouldBe((10, OnA, null));
    }

    [Fact]
    public void A_restored_record_does_not_drop_a_secondary_that_has_taken_over_since()
    {
        ObservedInstance current = Reports(VmState.Running);
        current.Report!.Revision = 9;
        ObservedDisk[] stale = [.. Pair.Disks.Select(disk => disk with { IsInSync = false, IsProtected = false })];
        VmInput restored = Pair with { Primary = Reports(VmState.Isolated), Secondary = current, Disks = stale };

        VmPlanner.Plan(restored with { Secondary = current with { Report = null } }).Next.ShouldBeNull("a new operator has no report yet");
        VmPlanner.Plan(restored).Next.ShouldBeNull();
        VmPlanner.PrimaryGoal(restored).ShouldBe(VmGoal.Protect);

        VmRecord repaired = Settle(restored with { Disks = Moved(2) }).Record;
        repaired.Primary!.Node.ShouldBe("b");
        repaired.Revision.ShouldBeGreaterThan(9);
    }

    [Fact]
    public void A_restored_record_of_a_volume_causes_no_takeover()
    {
        VmMachine machine =
            new() { Disks = [.. New.Disks.Select(disk => new VmDisk { Name = "", Volume = "", Uid = disk.Uid, Term = 2 })] };
        ObservedDisk[] disks = [.. Moved(2).Select(disk => disk with { Term = 1 })];
        VmInput restored = Pair with { Record = Pair.Record with { Machine = machine }, Disks = disks };

        VmPlanner.Plan(restored).Next.ShouldBeNull();
    }

    [Fact]
    public void A_drain_is_a_switchover() =>
        VmPlanner.Plan(Settle(Pair with { AcceptsVms = node => node != "a" })).Switchovers.Count.ShouldBe(2);

    [Fact]
    public void A_vm_without_a_secondary_is_restarted_only_after_its_disks_have_left_the_silent_node()
    {
        VmInput silent = Alone with { Primary = Silent(Alone.Primary) };

        Settle(silent with { Disks = Moved(1) }).Record.Primary.ShouldBe(OnA);
        Settle(silent with { Disks = Moved(2) }).Record.Primary!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_vm_that_has_ended_just_before_its_disks_moved_records_a_failover()
    {
        VmRecord record = Alone.Record with { Machine = VmPlanner.Plan(New).Next!.Machine };
        VmInput ended = New with { Record = VmPlanner.Plan(Alone with { Record = record, Primary = Reports(VmState.Failed) }).Next! };
        VmInput moved = ended with { Disks = [.. Moved(2).Select(disk => disk with { Term = 2 })] };

        VmFailover failover = VmPlanner.Plan(moved).Next!.Failover.ShouldNotBeNull();

        (failover.Node, failover.Reboots).ShouldBe(("b", true));
        VmPlanner.Plan(ended).Next!.Failover.ShouldBeNull();
        VmPlanner.Plan(moved with { Now = Now.AddHours(1) }).Next!.Failover.ShouldBeNull();
    }

    [Fact]
    public void A_vm_that_keeps_crashing_waits_and_tries_the_other_node()
    {
        VmRecord record = Alone.Record with { Primary = OnA with { CreationTime = Now }, PrimaryFailure = new() { Count = 3 } };
        VmInput crashed = Settle(Alone with { Record = record, Primary = Reports(VmState.Failed) });

        VmPlanner.Plan(crashed).Switchovers.Count.ShouldBe(2);
        VmPlanner.Plan(crashed with { Disks = Moved(2) }).Reason.Name.ShouldBe("BackOff");
        VmPlanner.Plan(crashed with { Disks = Moved(2), Now = Now.AddSeconds(8) }).Next!.Primary!.Node.ShouldBe("b");

        // The clock was ahead at the crash.
        VmPlanner.Plan(crashed with { Disks = Moved(2), Now = Now.AddYears(-1) }).Next!.Primary!.Node.ShouldBe("b");
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void A_takeover_does_not_count_as_a_crash(int crashes)
    {
        VmRecord record = Pair.Record with { Primary = OnA with { CreationTime = Now }, PrimaryFailure = new() { Count = crashes } };

        VmRecord next = VmPlanner.Plan(Pair with { Record = record, Primary = Reports(VmState.Failed) }).Next!;

        next.Failover!.Reboots.ShouldBeFalse();
        next.PrimaryFailure!.Count.ShouldBe(crashes);
    }

    [Fact]
    public void A_deleted_vm_is_shut_down_and_then_powered_off()
    {
        VmInput deleted = Settle(Pair with { IsDeleted = true });

        VmPlanner.PrimaryGoal(deleted).ShouldBe(VmGoal.ShutDown);
        VmPlanner.Plan(Settle(deleted with { Now = Now + TimeSpan.FromMinutes(2) })).Phase.ShouldBe(VmPhase.Stopped);
    }

    [Fact]
    public void A_restart_waits_for_the_shutdown_timeout_and_boots_on_the_same_node()
    {
        VmSpec patient = Spec with { ShutdownTimeout = Duration.FromSeconds(300) };
        VmInput restart = Settle(Pair with { Spec = patient, Request = new(VmRequest.Restart, Now) });

        VmPlanner.PrimaryGoal(Settle(restart with { Now = Now.AddSeconds(299) })).ShouldBe(VmGoal.ShutDown);
        VmRecord booted = Settle(restart with { Now = Now.AddSeconds(301) }).Record;
        (booted.Term, booted.Primary!.Node).ShouldBe((2, "a"));
    }

    [Fact]
    public void A_guest_that_hangs_boots_again_because_its_secondary_hangs_too()
    {
        ObservedInstance hung = Reports(VmState.PoweredOff);
        hung.Report!.Message = "the guest hangs";

        VmRecord next = Settle(Pair with { Primary = hung }).Record;

        next.Primary!.Token.ShouldBeGreaterThan(OnB.Token);
        next.PrimaryFailure!.Message.ShouldEndWith("the guest hangs");
    }

    [Fact]
    public void A_vm_that_could_not_boot_again_is_not_protected_and_is_not_restarted()
    {
        VmInput blocked = Alone with { Spec = Spec with { Protection = new() }, Obstacle = new("CloudInitUnusable", "") };

        VmPlanner.Plan(blocked with { ObstacleToReboot = blocked.Obstacle }).Phase.ShouldBe(VmPhase.NotProtected);
        Settle(blocked with { Request = new(VmRequest.Restart, Now) }).Record.LastRequest!.Outcome.ShouldBe(RequestOutcome.Refused);
    }

    [Fact]
    public void A_trunk_does_not_keep_a_vm_from_a_secondary()
    {
        VmMachine machine = new() { Networks = [new() { Name = "lan", Bridge = "br0", Trunk = "10" }] };

        VmPlanner.Plan(Alone with { Record = Alone.Record with { Machine = machine } }).Reason.ShouldBe(VmPlanner.Plan(Alone).Reason);
    }

    [Fact]
    public void A_vm_with_offloads_gets_no_secondary() =>
        VmPlanner.Plan(Alone with { Record = Alone.Record with { Machine = new() { Offloads = true } } })
            .Reason.Name.ShouldBe("RestartRequired");

    [Theory]
    [InlineData("AuthenticAMD", VmGoal.Protect)]
    [InlineData("", VmGoal.Protect)] // an older keeper
    [InlineData("GenuineIntel", VmGoal.Run)]
    public void Only_equal_processors_form_a_pair(string processor, VmGoal goal)
    {
        (ObservedInstance primary, ObservedInstance secondary) = (Reports(VmState.Running, secondary: 0), Reports(VmState.Listening));
        (primary.Report!.Processor, secondary.Report!.Processor) = (processor, "AuthenticAMD");
        VmRecord starting = Pair.Record with { Secondary = OnB with { Stage = InstanceStage.Started } };

        VmPlanner.PrimaryGoal(Settle(Pair with { Record = starting, Primary = primary, Secondary = secondary })).ShouldBe(goal);
    }

    [Fact]
    public void A_failover_is_refused_if_it_has_expired_or_the_vm_is_not_protected()
    {
        OutcomeOf(Pair, Now).ShouldBe(RequestOutcome.Accepted);
        OutcomeOf(Pair, Now.AddMinutes(-2)).ShouldBe(RequestOutcome.Refused);
        OutcomeOf(Alone, Now).ShouldBe(RequestOutcome.Refused);

        static RequestOutcome OutcomeOf(VmInput input, DateTimeOffset time) =>
            Settle(input with { Request = new(VmRequest.TestFailover, time) }).Record.LastRequest!.Outcome;
    }

    /// <summary>Applies the changes of the record until there are no more. The reports stay with their instances.</summary>
    private static VmInput Settle(VmInput input)
    {
        for (int changes = 0; VmPlanner.Plan(input).Next is { } next; changes++)
        {
            changes.ShouldBeLessThan(8);
            input = input with { Record = next, Primary = SeenAs(next.Primary), Secondary = SeenAs(next.Secondary) };
        }

        return input;

        ObservedInstance SeenAs(VmInstance? instance) =>
            instance is null ? new()
            : instance.Token == input.Record.Primary?.Token ? input.Primary
            : instance.Token == input.Record.Secondary?.Token ? input.Secondary
            : new();
    }

    /// <summary>Both disks have moved in term 2, and the VM waits for the second one.</summary>
    private static VmInput Stalled(long linkedTerm)
    {
        ObservedInstance waiting = Reports(VmState.Running);
        waiting.Report!.StalledDisks.Add(new StalledDisk { Uid = "data", LinkedTerm = linkedTerm });
        return Alone with
        {
            Primary = waiting, Disks = [.. Moved(2).Select(disk => disk with { Term = 2 })], CutOffFor = VmPlanner.CutOffTimeout,
        };
    }

    private static ObservedDisk Disk(string name, string primary, string secondary) =>
        new(name) { Uid = name, Primary = primary, Secondary = secondary, IsInSync = true, IsProtected = true };

    private static ObservedDisk[] Moved(int count) => [.. New.Disks.Select((disk, i) => i < count ? Disk(disk.Volume, "b", "a") : disk)];

    private static ObservedInstance Reports(VmState state, long secondary = 2) =>
        new() { Report = new() { State = state, Qemu = "11", SecondaryToken = secondary }, Hosted = new(0, HostedState.Present) };

    private static ObservedInstance Silent(ObservedInstance instance) =>
        instance with { SilentFor = TimeSpan.FromSeconds(5), AgentSilentFor = TimeSpan.FromSeconds(5) };
}
