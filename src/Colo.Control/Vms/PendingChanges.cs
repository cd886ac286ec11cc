using Colo.Contracts;

namespace Colo.Control;

/// <summary>A difference between the spec and the hardware of the running guest.</summary>
/// <param name="What">A field of the spec, or a device.</param>
internal sealed record PendingChange(string What)
{
    /// <summary>Why it cannot be applied now. Null if it can, or if it needs a boot in every VM.</summary>
    public string? Obstacle { get; init; }

    /// <summary>Null if the change needs a boot.</summary>
    public VmPlug? Plug { get; init; }

    /// <summary>The machine to record before the keeper is ordered. Null if it stays as it is.</summary>
    public VmMachine? Machine { get; init; }
}

/// <summary>Compares the running hardware with that of a boot now, and decides which differences a hot plug can remove.</summary>
internal static class PendingChanges
{
    /// <summary>Additions come before removals, so that a guest has its new card before it loses the former.</summary>
    public static IReadOnlyList<PendingChange> Of(VmInput input)
    {
        if (input is not { Record: { Primary: not null, Machine: { } now }, WantedDisks: { } disks })
        {
            return [];
        }

        VmMachine wanted = VmHardware.Of(input with { Disks = disks }, token: 0);
        return
        [
            .. Fields(input.Spec, now, wanted).Where(field => field.Differs).Select(field => new PendingChange(field.Name)),
            .. Disks(input, now, wanted).Concat(Cards(input, now, wanted)).OrderBy(change => change.Plug?.Removes == true),
        ];
    }

    /// <summary>The reason and the message of the condition SpecApplied. Null if nothing is pending.</summary>
    public static VmReason? Describe(VmInput input)
    {
        VmPlug? plug = input.Record.Primary is null ? null : input.Record.Plug;
        PendingChange[] changes = [.. Of(input).Where(change => change.What != plug?.Describe())];
        string[] atBoot =
            [.. changes.Where(change => change.Plug is null).Select(c => c.What + (c.Obstacle is { } why ? $" ({why})" : ""))];
        string[] sentences =
        [
            .. plug is null ? [] : (string[])[DescribeProgress(input, plug)],
            .. changes.Where(change => change.Plug is not null)
                .Select(c => $"Waits to {(c.Plug!.Removes ? "remove" : "add")} {c.What}{(c.Obstacle is { } why ? $": {why}" : "")}"),
            .. atBoot.Length == 0 ? [] : (string[])[$"The next boot changes {string.Join(", ", atBoot)}. Run `vm restart`"],
        ];
        return sentences.Length == 0
            ? null
            : new(atBoot.Length > 0 ? VmStatusReason.RestartRequired : VmStatusReason.HotPlug, string.Join(". ", sentences));
    }

    private static string DescribeProgress(VmInput input, VmPlug plug) =>
        !plug.Removes ? $"Adds {plug.Describe()}"
        : input.Now - plug.StartTime < VmPlanner.ReleaseTime ? $"Waits until the guest releases {plug.Describe()}"
        : $"The guest has not released {plug.Describe()}. Stop its use in the guest, or run `vm restart`";

    private static (string Name, bool Differs)[] Fields(VmSpec spec, VmMachine now, VmMachine wanted) =>
    [
        ("hardwareVersion", now.HardwareVersion != wanted.HardwareVersion),
        ("machineType", spec.MachineType is not null && (now.Type, wanted.Type) is ({ } present, { } named) && present != named),
        ("cpu", now.Cpu with { Model = now.Cpu.Model ?? CpuSpec.Version1Model } != wanted.Cpu),
        ("memory", now.Memory.Bytes != wanted.Memory.Bytes),
        ("firmware", now.Firmware != wanted.Firmware),
        ("secureBoot", now.SecureBoot != wanted.SecureBoot),
        ("tpm", now.Tpm != wanted.Tpm),
        ("firmwareVolume", (FirmwareVolumeOf(now), FirmwareVolumeOf(wanted)) is ({ } former, { } next) && former != next),
        ("uuid", now.Uuid is not null && wanted.Uuid is not null && now.Uuid != wanted.Uuid),
        ("serial", now.Serial is not null && wanted.Serial is not null && now.Serial != wanted.Serial),
        ("guestOS", now.GuestOS != wanted.GuestOS),
        ("timeZone", now.TimeZone != wanted.TimeZone),
        ("cloudInit", now.HasSeed != wanted.HasSeed),
        ("the order of the disks", IsReordered(now.GuestDisks.Select(d => d.Name), wanted.GuestDisks.Select(d => d.Name), now.Profile)),
        ("the order of the cards",
            !now.Profile.KeepsSlots && IsReordered(now.Networks.Select(n => n.Name), wanted.Networks.Select(n => n.Name), now.Profile)),
    ];

    private static string? FirmwareVolumeOf(VmMachine machine) => machine.Disks.FirstOrDefault(machine.IsFirmwareDisk)?.Volume;

    /// <summary>With stored slots, the order only decides which disk boots.</summary>
    private static bool IsReordered(IEnumerable<string> now, IEnumerable<string> wanted, HardwareProfile profile) =>
        !Common(now, wanted, profile).SequenceEqual(Common(wanted, now, profile), StringComparer.Ordinal);

    private static IEnumerable<string> Common(IEnumerable<string> names, IEnumerable<string> others, HardwareProfile profile) =>
        names.Intersect(others, StringComparer.Ordinal).Take(profile.KeepsSlots ? 1 : int.MaxValue);

    private static IEnumerable<PendingChange> Disks(VmInput input, VmMachine now, VmMachine wanted)
    {
        foreach (VmDisk disk in wanted.GuestDisks)
        {
            VmPlug plug = new() { Device = PlugKind.Disk, Name = disk.Name };
            if (now.GuestDisks.FirstOrDefault(present => present.Name == disk.Name) is not { } same)
            {
                yield return AtBoot(input, plug, WhyBoot(disk, other: now)) ?? Add(input, now, plug, disk);
            }
            else if (same.Device != disk.Device || (now.Profile.KeepsSlots && same.Slot != disk.Slot))
            {
                yield return new(plug.Describe());
            }
            else if ((same.Volume, same.Ejected, same.Shared) != (disk.Volume, disk.Ejected, disk.Shared) || IsRecreated(input, same))
            {
                yield return disk.Device == DiskDevice.Cdrom && (same.Ejected, disk.Ejected) is not (true, true)
                    ? ChangeCd(input, now, same, disk)
                    : new(plug.Describe());
            }
        }

        foreach (VmDisk disk in now.GuestDisks.ExceptBy(wanted.GuestDisks.Select(d => d.Name), d => d.Name, StringComparer.Ordinal))
        {
            // Linux releases any disk, even its root.
            VmPlug plug = new() { Device = PlugKind.Disk, Name = disk.Name, Removes = true };
            bool isFirst = disk == now.GuestDisks.FirstOrDefault(other => other.Device != DiskDevice.Cdrom);
            yield return AtBoot(input, plug, isFirst ? "it is the first disk" : WhyBoot(disk, other: wanted))
                ?? new(plug.Describe()) { Plug = plug };
        }

        static string? WhyBoot(VmDisk disk, VmMachine other) =>
            disk.Device != DiskDevice.Virtio ? $"the device {disk.Device} has no hot plug"
            : other.Disks.Any(renamed => renamed.Volume == disk.Volume) ? "its volume has another name in the guest"
            : null;
    }

    /// <summary>A VM runs on without a shared CD whose volume is lost, and gets the one that replaces it.</summary>
    private static bool IsRecreated(VmInput input, VmDisk cd) => cd is { Shared: true, Ejected: not true }
        && input.SharedCds.Any(seen => seen.Volume == cd.Volume && seen.Obstacle is null && seen.Uid != cd.Uid);

    /// <summary>The record replaces the volume only in an empty drive.</summary>
    private static PendingChange ChangeCd(VmInput input, VmMachine now, VmDisk present, VmDisk wanted)
    {
        VmPlug plug = new() { Device = PlugKind.Cd, Name = present.Name, Removes = present.Ejected != true };
        VmDisk inserted = wanted with { Socket = present.Socket, Token = VmPlanner.NewToken(input) };
        string? whyBoot = now.Disks.Any(disk => disk != present && disk.Volume == wanted.Volume) ? "another disk has its volume"
            : wanted.Shared == true && now.OwnDisks.All(disk => disk == present) ? "the VM has no other disk"
            : null;
        return AtBoot(input, plug, whyBoot)
            ?? new(plug.Describe())
            {
                Plug = plug,
                Machine = plug.Removes ? null : now with { Disks = [.. now.Disks.Select(disk => disk == present ? inserted : disk)] },

                // The guest keeps its CD until the next one is ready.
                Obstacle = wanted.Ejected == true ? null : ObstacleToAdd(input, wanted, present.Slot),
            };
    }

    private static IEnumerable<PendingChange> Cards(VmInput input, VmMachine now, VmMachine wanted)
    {
        // The networks and the devices of a pod are fixed.
        string? whyBoot = now.Networks.Concat(wanted.Networks).Any(card => card.Bridge is null) ? "only cards on bridges have a hot plug"
            : now.Networks.Count == 0 ? "a VM without a card has no access to bridges"
            : null;
        foreach (VmNetworkSpec card in wanted.Networks)
        {
            VmPlug plug = new() { Device = PlugKind.Card, Name = card.Name };
            if (now.Networks.FirstOrDefault(present => present.Name == card.Name) is not { } same)
            {
                yield return AtBoot(input, plug, whyBoot ?? WhyBoot(card, other: now)) ?? Add(input, now, plug, card);
            }
            else if (DeviceOf(same) != DeviceOf(now.Profile.KeepsSlots ? card : card with { Slot = null }))
            {
                yield return new(plug.Describe());
            }
        }

        foreach (VmNetworkSpec card in now.Networks.ExceptBy(wanted.Networks.Select(n => n.Name), n => n.Name, StringComparer.Ordinal))
        {
            VmPlug plug = new() { Device = PlugKind.Card, Name = card.Name, Removes = true };
            yield return AtBoot(input, plug, whyBoot ?? WhyBoot(card, other: wanted)) ?? new(plug.Describe())
            {
                Plug = plug,
                Obstacle = now.Networks.Count == 1 && wanted.Networks.Count > 0 ? "it stays until the guest has another card" : null,
            };
        }

        static string? WhyBoot(VmNetworkSpec card, VmMachine other) =>
            other.Networks.Any(renamed => renamed.Mac == card.Mac) ? "another card has its MAC address" : null;

        // Outside the pod network, ports and address concern only the Service.
        static VmNetworkSpec DeviceOf(VmNetworkSpec card) => card.IsPodNetwork ? card : card with { Ports = [], Address = null };
    }

    /// <summary>Null if the device needs no boot.</summary>
    private static PendingChange? AtBoot(VmInput input, VmPlug plug, string? ofDevice) =>
        (!input.Record.Machine!.Profile.KeepsSlots || !input.Spec.Profile.KeepsSlots ? "a hot plug needs hardware version 3"
            : ofDevice ?? (input.WantsSecondary ? "lockstep has no hot plug. `vm suspend` allows one" : null)) is { } reason
            ? new(plug.Describe()) { Obstacle = reason }
            : null;

    private static PendingChange Add(VmInput input, VmMachine now, VmPlug plug, VmDisk disk)
    {
        int? slot =
            FreeSlot(input.Spec.Disks.Select(d => (d.Name, d.Slot)), disk.Name, now.Disks.Select(d => d.Slot), VmRules.MaxGuestDisks);
        int socket = Enumerable.Range(0, VmRules.MaxDisks).Except(now.Disks.Select(now.SocketOf)).FirstOrDefault();
        return new(plug.Describe())
        {
            Plug = plug,
            Machine = now with { Disks = [.. now.Disks, disk with { Slot = slot, Socket = socket, Token = VmPlanner.NewToken(input) }] },
            Obstacle = ObstacleToAdd(input, disk, slot),
        };
    }

    private static PendingChange Add(VmInput input, VmMachine now, VmPlug plug, VmNetworkSpec card)
    {
        int? slot =
            FreeSlot(input.Spec.Networks.Select(n => (n.Name, n.Slot)), card.Name, now.Networks.Select(n => n.Slot), VmRules.MaxNetworks);
        return new(plug.Describe())
        {
            Plug = plug,
            Machine = now with { Networks = [.. now.Networks, card with { Slot = slot }] },
            Obstacle = ObstacleToAdd(input, slot),
        };
    }

    private static string? ObstacleToAdd(VmInput input, VmDisk disk, int? slot)
    {
        ObservedDisk seen = input.SharedCds.Concat(input.WantedDisks!).First(one => one.Volume == disk.Volume), first = input.Disks[0];
        bool isBeside = disk.Shared == true || (seen.IsProtectedOn(input.Record.Primary!.Node)
            && first.Nodes.Count(seen.IsProtectedOn) >= Math.Min(first.Nodes.Count(), 2));
        return seen.Obstacle?.Message ?? ObstacleToAdd(input, slot)
            ?? (isBeside ? null : $"the volume {seen.Volume} is not yet in sync on two nodes of the VM");
    }

    /// <summary>The host's obstacle includes a bridge or a VLAN that the namespace may not use.</summary>
    private static string? ObstacleToAdd(VmInput input, int? slot) =>
        input.Obstacle?.Message ?? (slot is null ? "another device has its slot" : VmPlanner.PlugBackOff(input));

    /// <summary>The slot that the spec names, or else the lowest that no device has or wants. Null if that is in use.</summary>
    private static int? FreeSlot(IEnumerable<(string Name, int? Slot)> spec, string name, IEnumerable<int?> used, int count) =>
        (spec.First(device => device.Name == name).Slot is { } named
            ? [named]
            : Enumerable.Range(0, count).Select(slot => (int?)slot).Except(spec.Select(device => device.Slot)))
        .Except(used).FirstOrDefault();
}
