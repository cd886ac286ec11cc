using Colo.Contracts;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.Control.Tests;

public sealed class VmMigrationPlannerTests
{
    private const long Target = 2;

    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly VmSpec Spec = new() { Memory = new(1 << 30), Disks = [new() { Name = "root", Volume = "root" }] };
    private static readonly VmSpec Blocking = Spec with { Migration = new() { Fallback = MigrationFallback.Block } };
    private static readonly VmMachine Machine = new() { Type = "pc-i440fx-11.0", Image = "old" };

    private static readonly VmInput Running = new(
        "uid", Spec, new() { Term = 1, LastToken = 1, Machine = Machine, Primary = Instance("a", 1) }, [Disk("a", "b")], Now)
    {
        Primary = Reports(VmState.Running, partner: 0),
        Image = "new",
    };

    private static readonly VmInput Cordoned = Running with { AcceptsVms = node => node != "a" };

    private static readonly VmInput Copying = Cordoned with
    {
        Record = Running.Record with
        {
            LastToken = Target,
            Migration = new() { Node = "b", StartTime = Now.AddSeconds(-9), Image = "new", Target = Instance("b", Target) },
        },
        Primary = Reports(VmState.Migrating),
        Secondary = Reports(VmState.Listening),
    };

    private static readonly VmInput Copied = Copying with { Primary = Reports(VmState.Migrated), Secondary = Reports(VmState.Migrated) };

    [Fact]
    public void A_cordon_starts_a_migration_that_keeps_the_image_and_holds_the_node()
    {
        VmMigration migration = Next(Cordoned).Migration.ShouldNotBeNull();

        (migration.Target!.Node, migration.Image).ShouldBe(("b", "old"));
        VmPlanner.HoldsNode(Running).ShouldBeTrue();
        VmPlanner.Plan(Running).Next.ShouldBeNull();
        VmPlanner.Plan(Cordoned with { TryReserveMigration = () => false }).Next.ShouldBeNull();
    }

    [Fact]
    public void A_vm_whose_disks_have_left_migrates_instead_of_rebooting() =>
        Next(Running with { Disks = [Disk("b", "c")] }).ShouldSatisfyAllConditions(
            record => record.ShutdownTime.ShouldBeNull(), record => record.Migration!.Node.ShouldBe("b"));

    [Fact]
    public void If_both_nodes_are_cordoned_the_vm_joins_the_primary_of_its_disks()
    {
        VmInput both = Running with { AcceptsVms = _ => false };

        VmPlanner.Plan(both).Next.ShouldBeNull();
        Next(both with { Disks = [Disk("b", "a")] }).Migration!.Node.ShouldBe("b");
    }

    [Fact]
    public void The_target_becomes_the_primary_only_if_the_source_has_handed_over()
    {
        VmPlanner.Plan(Copied with { Primary = Reports(VmState.Migrating) }).Next.ShouldBeNull();
        VmPlanner.Plan(Copied with { Primary = Reports(VmState.Migrated, partner: Target - 1) }).Next.ShouldBeNull();
        Next(Copied with { Primary = Reports(VmState.Running), Secondary = Reports(VmState.Running) }).Primary!.Token.ShouldBe(1);
        VmPlanner.PrimaryGoal(Copied).ShouldBe(VmGoal.Migrate);

        VmRecord swapped = Next(Copied);

        (swapped.Primary!.Token, swapped.Term, swapped.Machine!.Image, swapped.Partner).ShouldBe((Target, 2, "new", null));
    }

    [Fact]
    public void The_pause_is_the_last_pass_and_the_wait_of_the_target()
    {
        ObservedInstance source = Reports(VmState.Migrated, migration: new() { LastPass = Milliseconds(30) });
        ObservedInstance resumed = Reports(VmState.Running, partner: 0, new() { Waiting = Milliseconds(70) });

        VmRecord done = Next(Running with { Record = Next(Copied with { Primary = source }), Primary = resumed });

        (done.Migration, done.LastMigration!.Pause, done.LastMigration.Duration)
            .ShouldBe((null, Duration.FromSeconds(0.1), Duration.FromSeconds(9)));
    }

    [Theory]
    [InlineData("ended", "the target on b has ended"), InlineData("silent", "does not answer"), InlineData("evicted", "is being deleted")]
    [InlineData("accelerator", "different accelerators"), InlineData("slow", "too slow")]
    [InlineData("moved", "root has left b"), InlineData("frozen", "does not answer its keeper")]
    public void A_fault_drops_the_target_as_soon_as_the_source_has_given_up(string fault, string reason)
    {
        ObservedInstance target = Reports(VmState.Listening);
        VmInput input = fault switch
        {
            "ended" => Copying with { Secondary = Reports(VmState.Failed) },
            "silent" => Copying with { Secondary = Copying.Secondary with { SilentFor = TimeSpan.FromSeconds(3) } },
            "evicted" => Copying with { Secondary = Copying.Secondary with { Hosted = new(Target, HostedState.Terminating) } },
            "moved" => Copying with { Disks = [Disk("a", "c")] },
            "frozen" => Copying with { Now = Now.AddMinutes(8) },
            "accelerator" => Copying with { Secondary = target with { Report = new(target.Report) { Qemu = "11 with tcg" } } },
            _ => Copying with { Primary = Reports(VmState.Migrating, migration: new() { Fault = "too slow" }) },
        };

        input = input with { Record = Next(input) };
        (VmPlanner.Plan(input).Next, VmPlanner.PrimaryGoal(input)).ShouldBe((null, VmGoal.Migrate));
        VmRecord next = Next(input with { Primary = Reports(VmState.Running) });

        Next(input with { Primary = Decided(VmState.Migrated) }).Primary!.Token.ShouldBe(Target, "it may be too late to give up");
        next.LastMigration!.Failure.ShouldNotBeNull().ShouldContain(reason);
        (next.Primary!.Token, next.Partner, next.MigrationFailure!.Count).ShouldBe((1, null, 1));
        VmPlanner.PrimaryGoal(input with { Record = next }).ShouldBe(VmGoal.Run);
    }

    [Fact]
    public void Another_version_of_qemu_is_no_fault() => VmPlanner.Plan(Copying with
    {
        Secondary = Copying.Secondary with { Report = new(Copying.Secondary.Report) { Qemu = "12 with kvm" } },
    }).Next.ShouldBeNull();

    [Fact]
    public void A_source_that_ends_takes_its_target_with_it()
    {
        VmRecord lost = Next(Copied with { Primary = Reports(VmState.Failed) });

        VmRecord next = Next(Copied with { Record = lost, Primary = new() });

        (next.Primary, next.Partner).ShouldBe((null, null));
    }

    [Fact]
    public void A_target_that_runs_survives_the_end_of_its_source()
    {
        VmInput orphaned = Copying with { Primary = new() };

        VmPlanner.Plan(orphaned with { Secondary = Copying.Secondary with { Report = null } }).Next.ShouldBeNull();
        Next(orphaned with { Secondary = Reports(VmState.Running) }).Primary!.Token.ShouldBe(Target);
    }

    [Fact]
    public void A_decision_outlasts_the_source_and_a_restart_of_the_agent_of_the_target()
    {
        ObservedInstance silent = Copying.Secondary with { SilentFor = TimeSpan.FromSeconds(5), AgentSilentFor = TimeSpan.FromSeconds(5) };

        VmRecord followed = Next(Copying with { Primary = Decided(VmState.Failed), Secondary = silent });

        followed.Primary!.Token.ShouldBe(Target);
        VmPlanner.Plan(Copying with { Record = followed, Primary = silent, Secondary = new() }).Next.ShouldBeNull();
    }

    [Fact]
    public void Neither_a_target_alone_nor_a_source_that_obeys_a_cancellation_ends_the_source()
    {
        VmRecord cancelled = Copied.Record with { Migration = Copied.Record.Migration! with { Failure = "it was cancelled" } };

        VmPlanner.Plan(Copying with { Secondary = Reports(VmState.Running) }).Next.ShouldBeNull();
        VmPlanner.Plan(Copied with { Record = cancelled }).Next.ShouldBeNull();
    }

    [Fact]
    public void A_source_that_has_not_begun_gives_up_by_accepting_the_order()
    {
        VmInput input = Copying with { Primary = Reports(VmState.Running, partner: 0), Secondary = Reports(VmState.Failed) };
        input = input with { Record = Next(input) };
        VmPlanner.Plan(input).Next.ShouldBeNull();

        input.Primary.Report!.Revision = input.Record.Revision;

        Next(input).Migration.ShouldBeNull();
    }

    [Theory]
    [InlineData("failures"), InlineData("wait"), InlineData("processor"), InlineData("keeper")]
    public void Only_the_fallback_Block_holds_a_node_for_good(string obstacle)
    {
        VmRecord record = Cordoned.Record;
        VmInput input = obstacle switch
        {
            "failures" => Cordoned with { Record = record with { MigrationFailure = new() { Count = 2, Time = Now.AddHours(-1) } } },
            "wait" =>
                Cordoned with { Disks = [Disk("a", "b") with { IsProtected = false }], KeptFromMigratingFor = VmPlanner.MigrationWait },
            "processor" => Cordoned with { Record = record with { Machine = Machine with { Cpu = new() { Model = "host" } } } },
            _ => Cordoned with { Record = record with { Machine = Machine with { Type = null } } },
        };

        (VmPlanner.HoldsNode(input), VmPlanner.Plan(input).Next).ShouldBe((false, null));
        VmPlanner.HoldsNode(input with { Spec = Blocking }).ShouldBeTrue();
        VmPlanner.HoldsNode(input with { Spec = Blocking, IsDrainAllowed = true, KeptFromMigratingFor = TimeSpan.Zero }).ShouldBeFalse();
        (VmPlanner.Plan(input with { Spec = Blocking }).Next is not null).ShouldBe(obstacle == "failures");
    }

    [Fact]
    public void The_time_of_a_resync_does_not_count_as_a_wait()
    {
        ObservedDisk behind = Disk("a", "b") with { IsProtected = false };

        VmPlanner.IsKeptFromMigrating(Cordoned with { Disks = [behind] }).ShouldBeTrue();
        VmPlanner.IsKeptFromMigrating(Cordoned with { Disks = [behind with { IsBeingCopied = true }] }).ShouldBeFalse();
    }

    [Fact]
    public void A_vm_that_has_waited_long_holds_its_node_again_while_a_disk_is_copied() => VmPlanner.HoldsNode(Cordoned with
    {
        Disks = [Disk("a", "b") with { IsProtected = false, IsBeingCopied = true }],
        KeptFromMigratingFor = VmPlanner.MigrationWait,
    }).ShouldBeTrue();

    [Fact]
    public void A_blocking_vm_in_lockstep_holds_its_node_and_frees_its_disks_if_both_nodes_are_cordoned()
    {
        VmInput pair = Cordoned with
        {
            Spec = Blocking with { Protection = new() { Mode = ProtectionMode.Lockstep } },
            Record = Running.Record with { Secondary = Instance("b", Target) with { Stage = InstanceStage.InSync } },
            Primary = Reports(VmState.Protected),
            Secondary = Reports(VmState.Following),
        };

        (VmPlanner.HoldsNode(pair), VmPlanner.HoldsNode(pair with { Spec = pair.Spec with { Migration = new() } })).ShouldBe((true, false));
        Next(pair).Failover!.Node.ShouldBe("b");
        Next(pair with { AcceptsVms = _ => false }).Secondary.ShouldBeNull();
    }

    [Fact]
    public void Disks_that_are_split_between_two_cordoned_nodes_return_to_the_vm()
    {
        ObservedDisk moved = Disk("b", "a");

        VmPlanner.Plan(Running with { AcceptsVms = _ => false, Disks = [Disk("a", "b"), moved] }).Switchovers.ShouldBe([moved]);
    }

    [Fact]
    public void The_next_drain_gets_new_attempts() =>
        Next(Running with { Record = Running.Record with { MigrationFailure = new() { Count = 2 } } }).MigrationFailure.ShouldBeNull();

    [Fact]
    public void Only_a_migration_that_would_not_begin_again_can_be_cancelled()
    {
        VmInput cancel = Copying with { Request = new(VmRequest.CancelMigration, Now) };

        Next(cancel).LastRequest!.Message.ShouldContain("a is cordoned");
        Next(cancel with { AcceptsVms = _ => true }).Migration!.Failure.ShouldBe("it was cancelled");
    }

    [Theory]
    [InlineData(VmRequest.Migrate, "old"), InlineData(VmRequest.Upgrade, "new")]
    public void Only_an_upgrade_takes_the_current_image(string verb, string image) =>
        Next(Running with { Request = new(verb, Now) }).Migration!.Image.ShouldBe(image);

    [Theory]
    [InlineData("pc-i440fx-9.2", true), InlineData("pc", false)]
    [InlineData("pc-i440fx-9.2,dumpdtb=x", false), InlineData("pc-i440fx-9.2\n", false)]
    public void The_record_keeps_only_a_versioned_machine_type(string reported, bool isKept)
    {
        ObservedInstance primary = Reports(VmState.Running, partner: 0);
        primary.Report!.MachineType = reported;

        VmPlan plan = VmPlanner.Plan(Running with { Record = Running.Record with { Machine = new() }, Primary = primary });

        (plan.Next?.Machine!.Type).ShouldBe(isKept ? reported : null);
    }

    [Theory]
    [InlineData(null, "pc-i440fx-11.0"), InlineData("pc", null), InlineData("pc-i440fx-9.2", "pc-i440fx-9.2")]
    public void A_boot_keeps_the_machine_type_unless_the_spec_names_one(string? wanted, string? type) =>
        Next(Running with { Spec = Spec with { MachineType = wanted }, Record = Stopped, Primary = new() })
            .Machine!.Type.ShouldBe(type);

    /// <summary>Its last boot has failed, because QEMU lacks that type.</summary>
    private static VmRecord Stopped => new() { Machine = Machine with { Type = "pc-i440fx-99.9" }, MachineType = Machine.Type };

    private static VmRecord Next(VmInput input) => VmPlanner.Plan(input).Next.ShouldNotBeNull();

    private static VmInstance Instance(string node, long token) =>
        new() { Node = node, Token = token, Stage = InstanceStage.Started, CreationTime = Now };

    private static ObservedInstance Decided(VmState state) => Reports(state, migration: new() { HasDecided = true });

    private static Wire.Duration Milliseconds(int count) => Wire.Duration.FromTimeSpan(TimeSpan.FromMilliseconds(count));

    private static ObservedDisk Disk(string primary, string secondary) =>
        new("root") { Uid = "root", Primary = primary, Secondary = secondary, IsInSync = true, IsProtected = true };

    private static ObservedInstance Reports(VmState state, long partner = Target, MigrationReport? migration = null) => new()
    {
        Report = new() { State = state, Qemu = "11 with kvm", SecondaryToken = partner, Migration = migration },
        Hosted = new(0, HostedState.Present),
    };
}
