using Colo.Contracts;

namespace Colo.Control.Tests.Vms;

public sealed class HotPlugPlannerTests
{
    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);

    private static readonly VmSpec Spec = new()
    {
        HardwareVersion = 3,
        Memory = new(1 << 30),
        Disks = [Disk("root"), Disk("data"), Disk("logs")],
        Networks = [Card("lan"), Card("dmz")],
    };

    private static readonly VmSpec WithoutData = Spec with { Disks = [Disk("root"), Disk("logs")] };
    private static readonly VmSpec WithSwap = Spec with { Disks = [.. Spec.Disks, Disk("swap")] };
    private static readonly VmInput Running = Boot(Spec);

    [Fact]
    public void An_unchanged_spec_has_nothing_pending()
    {
        PendingChanges.Describe(Running).ShouldBeNull();
        PendingChanges.Describe(Boot(Spec with { HardwareVersion = 1 })).ShouldBeNull();
        PendingChanges.Describe(Want(Running, Spec with { Networks = [Card("lan") with { Address = "192.0.2.1" }, Card("dmz")] }))
            .ShouldBeNull();
    }

    [Theory]
    [InlineData("memory", "changes cpu, memory.")]
    [InlineData("volume", "changes the disk data.")]
    [InlineData("root", "the disk root (it is the first disk)")]
    [InlineData("root after a CD", "the disk root (it is the first disk)")]
    [InlineData("rename", "the disk other (its volume has another name in the guest), the disk logs")]
    [InlineData("sata", "the disk cd (the device Cdrom has no hot plug)")]
    [InlineData("vlan", "changes the card lan.")]
    [InlineData("pod", "the card pod (only cards on bridges have a hot plug)")]
    [InlineData("lockstep", "the disk data (lockstep has no hot plug")]
    [InlineData("version 2", "the disk data (a hot plug needs hardware version 3)")]
    public void A_change_that_needs_a_boot_is_named_and_leaves_the_hardware_alone(string change, string message)
    {
        VmDiskSpec cd = Disk("cd") with { Device = DiskDevice.Cdrom };
        VmInput input = change switch
        {
            "memory" => Want(Running, Spec with { Memory = new(2L << 30), Cpu = new() { Cores = 2 } }),
            "volume" => Want(Running, Spec.WithVolume(Disk("data"), "other")),
            "root" => Want(Running, Spec with { Disks = [Disk("data"), Disk("logs")] }),
            "root after a CD" => Want(Boot(Spec with { Disks = [cd, .. Spec.Disks] }), Spec with { Disks = [cd, .. Spec.Disks.Skip(1)] }),
            "rename" => Want(Running, Spec with { Disks = [Disk("root"), Disk("data"), Disk("logs") with { Name = "other" }] }),
            "sata" => Want(Running, Spec with { Disks = [.. Spec.Disks, cd] }),
            "vlan" => Want(Running, Spec with { Networks = [Card("lan") with { Vlan = 7 }, Card("dmz")] }),
            "pod" => Want(Running, Spec with { Networks = [new() { Name = "pod" }] }),
            "lockstep" => Want(Running, WithoutData with { Protection = new() { Mode = ProtectionMode.Lockstep } }),
            _ => Want(Boot(Spec with { HardwareVersion = 2 }), WithoutData with { HardwareVersion = 2 }),
        };

        VmReason pending = PendingChanges.Describe(input).ShouldNotBeNull();

        pending.Name.ShouldBe(VmStatusReason.RestartRequired);
        pending.Message.ShouldContain(message);
        VmPlanner.Plan(input).Next.ShouldBeNull();
    }

    [Fact]
    public void A_vm_that_has_booted_with_too_many_cores_gets_no_secondary()
    {
        VmSpec spec = Spec with { Networks = [] };
        VmInput input =
            Want(Boot(spec with { Cpu = new() { Cores = 16 } }), spec with { Protection = new() { Mode = ProtectionMode.Lockstep } });

        VmPlanner.Plan(input).Reason.Message.ShouldContain("more than 8 cores");
    }

    [Fact]
    public void A_disk_leaves_the_record_only_after_the_report_and_the_others_keep_slot_and_socket()
    {
        VmInput asked = Step(Want(Running, WithoutData));
        asked.Record.Machine!.Disks.Count.ShouldBe(3);
        VmPlanner.Plan(asked).Next.ShouldBeNull();

        VmMachine machine = Step(Reported(asked)).Record.Machine!;

        machine.Disks.Select(disk => (disk.Name, disk.Slot, machine.SocketOf(disk))).ShouldBe([("root", 0, 0), ("logs", 2, 2)]);
    }

    [Fact]
    public void A_new_disk_is_recorded_only_when_it_is_in_sync_on_both_nodes_of_the_vm()
    {
        VmInput wanted = Want(Running, WithSwap);
        VmInput apart = wanted with { WantedDisks = [.. Running.Disks, Seen("swap") with { Secondary = "c" }] };

        VmPlanner.Plan(apart).Phase.ShouldBe(VmPhase.Protected);
        PendingChanges.Describe(apart)!.Message.ShouldContain("not yet in sync on two nodes");
        Step(wanted).Record.Machine!.Disks[^1].ShouldSatisfyAllConditions(disk => (disk.Name, disk.Slot).ShouldBe(("swap", 3)));
    }

    [Fact]
    public void A_card_that_the_namespace_may_not_use_is_not_added_and_the_last_card_stays()
    {
        VmInput input = Want(Boot(Spec with { Networks = [Card("lan")] }), Spec with { Networks = [Card("dmz")] });

        VmPlanner.Plan(input with { Obstacle = new(VmStatusReason.BridgeNotAllowed, "not granted") }).Next.ShouldBeNull();
        Step(input).Record.Machine!.Networks.Select(card => (card.Name, card.Slot)).ShouldBe([("lan", 0), ("dmz", 1)]);
    }

    [Fact]
    public void A_failed_addition_is_undone_and_tried_again_later()
    {
        VmInput undoing = Step(Reported(Step(Want(Running, WithSwap)), "no way"));
        VmPlanner.Plan(undoing).Next.ShouldBeNull();
        VmInput undone = Step(Reported(undoing));

        undone.Record.Machine!.Disks.Count.ShouldBe(3);
        PendingChanges.Describe(undone)!.Message.ShouldContain("no way");
        VmPlanner.Plan(undone).Next.ShouldBeNull();
        Step(undone with { Now = Now.AddMinutes(1) }).Record.Plug!.Removes.ShouldBeFalse();
    }

    [Fact]
    public void A_drive_gets_another_volume_only_after_its_CD_was_ejected()
    {
        VmDiskSpec cd = Disk("cd") with { Device = DiskDevice.Cdrom };
        VmInput input =
            Want(Boot(Spec with { Disks = [Disk("root"), cd] }), Spec with { Disks = [Disk("root"), cd with { Volume = "next" }] });

        VmInput ejecting = Step(input), ejected = Step(Reported(ejecting)), inserting = Step(ejected);

        new[] { ejecting, ejected, inserting }.Select(step => step.Record.Machine!.Disks[1])
            .Select(disk => (disk.Volume, disk.Ejected == true))
            .ShouldBe([("cd", false), ("cd", true), ("next", false)]);
        PendingChanges.Describe(Step(Reported(inserting))).ShouldBeNull();
    }

    [Fact]
    public void A_removal_that_the_spec_withdraws_becomes_an_addition()
    {
        VmInput asked = Step(Want(Running, WithoutData));

        VmPlug plug = Step(Want(asked, Spec)).Record.Plug!;

        plug.Removes.ShouldBeFalse();
        plug.Id.ShouldNotBe(asked.Record.Plug!.Id);
    }

    [Fact]
    public void A_drain_waits_for_a_plug_but_not_for_ever_and_the_devices_stay_during_its_migration()
    {
        VmInput drained = Step(Want(Running, WithoutData)) with { AcceptsVms = node => node != "a" };
        VmPlanner.Plan(drained).Next.ShouldBeNull();

        VmInput migrating = Step(drained with { Now = Now + VmPlanner.ReleaseTime });

        migrating.Record.Migration.ShouldNotBeNull();
        VmPlanner.Plan(Reported(migrating)).Next.ShouldBeNull();
    }

    [Fact]
    public void A_snapshot_has_the_disks_and_the_firmware_of_the_guest_while_a_change_is_pending()
    {
        ProtectedVirtualMachine vm = new()
        {
            Metadata = new() { Name = "vm" },
            Spec = Spec with { Tpm = true, Disks = [Disk("root") with { Volume = "new" }, Disk("logs"), Disk("swap")] },
            Status = new() { Record = Running.Record },
        };

        vm.WithPresentDisks().VolumeNames().ShouldBe(["root", "data", "logs"]);
        VmRules.FaultsOf(vm.WithPresentDisks().Spec).ShouldBeEmpty();
    }

    [Theory]
    [InlineData("ready")]
    [InlineData("missing")]
    [InlineData("apart")]
    [InlineData("refused")]
    [InlineData("large")]
    public void An_edit_costs_a_vm_neither_its_protection_nor_its_boot_after_a_crash(string edit)
    {
        VmInput edited = Edited(edit);
        VmPlanner.Plan(edited).Phase.ShouldBe(VmPhase.Protected);

        VmRecord booted = Step(Step(Ended(edited, VmState.Failed))).Record;

        booted.Primary!.Token.ShouldBeGreaterThan(edited.Record.Primary!.Token);
        VolumeDocument.ToJson(booted.Machine!).ShouldBe(VolumeDocument.ToJson(edited.Record.Machine!));
    }

    [Theory]
    [InlineData("missing", "no volume")]
    [InlineData("apart", "other is on c and d")]
    [InlineData("refused", "not granted")]
    [InlineData("large", "memory")]
    public void A_restart_with_a_spec_that_cannot_boot_leaves_the_guest_running(string edit, string cause)
    {
        VmRecord record = Step(Edited(edit) with { Request = new(VmRequest.Restart, Now) }).Record;

        record.ShutdownTime.ShouldBeNull();
        record.LastRequest!.Message.ShouldContain(cause);
    }

    [Fact]
    public void A_restart_applies_the_spec_unless_that_has_become_unbootable_during_the_shutdown()
    {
        VmInput off = Ended(Step(Edited("ready") with { Request = new(VmRequest.Restart, Now) }), VmState.PoweredOff);

        Step(off).Record.PresentMachine.ShouldBeNull();
        Step(off with { Obstacle = Edited("refused").Obstacle }).Record.PresentMachine.ShouldNotBeNull();
    }

    [Fact]
    public void A_restart_applies_the_spec_while_a_volume_of_the_guest_switches_over()
    {
        VmInput edited = Edited("ready");
        ObservedDisk moving = Seen("root") with { Obstacle = new(VmStatusReason.VolumeNotReady, "") };

        VmInput asked = Step(edited with { WantedDisks = [moving, .. edited.WantedDisks!.Skip(1)], Request = new(VmRequest.Restart, Now) });

        asked.Record.ShutdownTime.ShouldNotBeNull();
        Step(Ended(asked, VmState.PoweredOff)).Record.PresentMachine.ShouldBeNull();
    }

    [Fact]
    public void A_machine_that_cannot_boot_again_yields_to_the_spec_but_not_while_its_volume_fails_over()
    {
        VmInput crashed = Step(Ended(Edited("ready"), VmState.Failed));
        ObservedDisk away = Seen("root") with { Obstacle = new(VmStatusReason.VolumeNotReady, "") };
        VmInput waiting = crashed with { Disks = [away, .. crashed.Disks.Skip(1)] };

        VmPlanner.Plan(waiting).Next.ShouldBeNull();
        Step(waiting with { Now = Now.AddMinutes(2) }).Record.PresentMachine.ShouldBeNull();
        Step(crashed with { ObstacleToReboot = Edited("refused").Obstacle }).Record.PresentMachine.ShouldBeNull();
        Step(crashed with { Spec = Spec with { Running = false } }).Record.PresentMachine.ShouldBeNull();
    }

    /// <summary>The spec has more memory, and another volume for the disk data.</summary>
    private static VmInput Edited(string edit)
    {
        VmInput input = Want(Running, Spec.WithVolume(Disk("data"), "other") with { Memory = new(8L << 30) });
        VmReason missing = new(VmStatusReason.VolumeMissing, "no volume");
        VmDemand demand = VmDemand.Of(
            new() { Metadata = new() { Name = "vm" }, Spec = input.Spec, Status = new() { Record = input.Record } }, _ => null, _ => false);
        Dictionary<string, VmRoom> free = new(StringComparer.Ordinal) { ["a"] = new(4L << 30, 9000, 9, 9) };
        free["b"] = free["a"];
        return edit switch
        {
            "missing" => With(new("other") { Obstacle = missing }) with { Obstacle = missing },
            "apart" => With(Seen("other") with { Primary = "c", Secondary = "d" }),
            "refused" => input with { Obstacle = new(VmStatusReason.BridgeNotAllowed, "not granted") },
            "large" => input with { Room = new(new(free, [demand]), demand) },
            _ => input,
        };

        VmInput With(ObservedDisk data) => input with { WantedDisks = [Seen("root"), data, Seen("logs")] };
    }

    private static VmInput Ended(VmInput input, VmState state) =>
        input with { Primary = input.Primary with { Report = new() { State = state } } };

    private static VmInput Boot(VmSpec spec)
    {
        VmInput stopped = new("uid", spec, new(), [.. spec.Disks.Select(disk => Seen(disk.Volume!))], Now);
        VmRecord record = VmPlanner.Plan(stopped).Next!;
        return Want(
            stopped with
            {
                Record = record with
                {
                    Primary = record.Primary! with { Stage = InstanceStage.Started },
                    Machine = record.Machine! with { Type = spec.Profile.MachineTypePrefix + "11.0" },
                },
                Primary = new() { Report = new() { State = VmState.Running }, Hosted = new(0, HostedState.Present) },
            },
            spec);
    }

    private static VmInput Want(VmInput input, VmSpec spec) =>
        input with { Spec = spec, WantedDisks = [.. spec.Disks.Select(disk => Seen(disk.Volume!))] };

    private static VmInput Step(VmInput input)
    {
        VmRecord next = VmPlanner.Plan(input).Next.ShouldNotBeNull();
        VmRecordRules.Check(input, next);
        return input with { Record = next, Disks = [.. next.Machine!.Disks.Select(disk => Seen(disk.Volume))] };
    }

    private static VmInput Reported(VmInput input, string fault = "") => input with
    {
        Primary = input.Primary with { Report = new() { State = VmState.Running, PlugId = input.Record.Plug!.Id, PlugFault = fault } },
    };

    private static VmDiskSpec Disk(string name) => new() { Name = name, Volume = name };

    private static VmNetworkSpec Card(string name) => new() { Name = name, Bridge = name };

    private static ObservedDisk Seen(string volume) =>
        new(volume) { Uid = volume, Primary = "a", Secondary = "b", IsInSync = true, IsProtected = true };
}
