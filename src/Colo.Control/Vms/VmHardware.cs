using System.Text.RegularExpressions;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>Fixes the hardware of a VM when it boots, and compares what its two nodes make of it.</summary>
internal static partial class VmHardware
{
    /// <param name="token">Of the instance that boots.</param>
    public static VmMachine Of(VmInput input, long token)
    {
        (VmSpec spec, HardwareProfile profile) = (input.Spec.WithSlotsAfter(input.Record.Machine), input.Spec.Profile);
        VmDisk[] disks = DisksOf(input, spec);
        string? type = spec.MachineType ?? input.Record.MachineType, uuid = profile.HasIdentity ? VmIdentity.UuidOf(input) : null;
        return new()
        {
            Image = input.Image,
            Type = type != profile.NewestMachineType && profile.HasMachineType(type) ? type : null,
            HardwareVersion = spec.EffectiveHardwareVersion,
            Firmware = spec.Firmware,
            SecureBoot = spec.SecureBoot,
            Tpm = spec.Tpm,
            Uuid = uuid,
            Serial = spec.Serial ?? uuid,
            GenerationId = profile.HasIdentity ? VmIdentity.GenerationIdOf(input, disks, token) : null,
            GuestOS = spec.GuestOS,
            TimeZone = spec.TimeZone,
            Offloads = HasOffloads(spec) && spec.Protection.Mode == ProtectionMode.Restart,
            PortableOffloads = HasOffloads(spec),
            Cpu = spec.Cpu with { Model = spec.EffectiveCpuModel },
            HasSeed = spec.CloudInit is not null,
            HidesSuspend = true,
            Memory = spec.Memory,
            Disks = disks,
            Networks = [.. spec.Networks.Select(network => network with { Mac = network.MacWith(input.MacSeed ?? input.Uid) })],
        };
    }

    /// <summary>The record's machine for another boot. The input has its disks.</summary>
    public static VmMachine Again(VmInput input, long token)
    {
        VmMachine last = input.Record.Machine!;
        VmMachine next = last.WithDisks(input.Disks, (disk, seen) => disk with { Term = seen.Term, Reverts = seen.Reverts });
        return next with
        {
            Image = input.Image,
            GenerationId = last.Profile.HasIdentity ? VmIdentity.GenerationIdOf(input, next.Disks, token) : null,

            // An empty seed would remove the guest's keys.
            HasSeed = last.HasSeed && input.Spec.CloudInit is not null,
        };
    }

    /// <param name="seen">In the order of the machine's own disks.</param>
    public static VmMachine WithDisks(this VmMachine machine, IEnumerable<ObservedDisk> seen, Func<VmDisk, ObservedDisk, VmDisk> change)
    {
        Dictionary<string, VmDisk> own = machine.OwnDisks.Zip(seen, change).ToDictionary(disk => disk.Name, StringComparer.Ordinal);
        return machine with { Disks = [.. machine.Disks.Select(disk => own.GetValueOrDefault(disk.Name, disk))] };
    }

    /// <summary>The machine type with its version, or null. It becomes an argument of every later QEMU.</summary>
    public static string? ReportedType(VmInput input) =>
        input is { Primary.Report.MachineType: { } type, Record.Machine.Profile.MachineTypePrefix: var prefix }
        && type.StartsWith(prefix, StringComparison.Ordinal) && MachineType().Match(type).Value == type
            ? type
            : null;

    /// <summary>Returns why the two instances cannot form a pair, or null. A keeper that has not reported a fact is not compared.</summary>
    public static string? DifferenceOfNodes(VmInput input)
    {
        (string? source, string? partner) = (input.Primary.Report?.Qemu, input.Secondary.Report?.Qemu);

        // A migration may change the version. The accelerator is the last word.
        return (input.Record.Migration is null
                ? Compare("QEMU builds", source, partner)
                : Compare("accelerators", source?.Split(' ')[^1], partner?.Split(' ')[^1]))
            ?? Compare("processors", input.Primary.Report?.Processor, input.Secondary.Report?.Processor);

        string? Compare(string what, string? first, string? second) => (first, second) is ([_, ..], [_, ..]) && first != second
            ? $"the nodes have different {what}: {first} on {input.Record.Primary!.Node}, {second} on {input.Record.Partner!.Node}"
            : null;
    }

    /// <summary>A sentence to append to the status, or nothing.</summary>
    public static string EmulationNote(VmInput input) => input.Primary.Report?.KvmFault is [_, ..] fault
        ? $". The VM is emulated, because KVM cannot run a guest on {input.Record.Primary?.Node}: {fault}"
        : "";

    /// <summary>In the boot order. The VM's own disks get the first sockets, because an order lists only those.</summary>
    private static VmDisk[] DisksOf(VmInput input, VmSpec spec) =>
    [
        .. spec.AllDisks.Zip(input.Disks).Concat(spec.SharedCds.Zip(input.SharedCds))
            .Select((pair, socket) => new VmDisk
            {
                Name = pair.First.Name,
                Device = pair.First.Device,
                Slot = pair.First.Slot,
                Socket = spec.SharedCds.Any() ? socket : null,
                Ejected = pair.First.Ejected == true ? true : null,
                Shared = pair.First.Shared == true ? true : null,
                Volume = pair.Second.Volume,
                Uid = pair.Second.Uid,
                Term = pair.Second.Term,
                Reverts = pair.Second.Reverts,
            })
            .OrderBy(disk => spec.Disks.TakeWhile(other => other.Name != disk.Name).Count()),
    ];

    private static bool HasOffloads(VmSpec spec) =>
        spec.Profile.HasOffloads && spec.Networks.Any(network => network.Model == NetworkModel.Virtio);

    [GeneratedRegex(VmRules.MachineTypePattern, RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex MachineType();
}
