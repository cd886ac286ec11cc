using System.Text.RegularExpressions;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>Fixes the hardware of a VM when it boots, and compares what its two nodes make of it.</summary>
internal static partial class VmHardware
{
    public static VmMachine Of(VmInput input) => new()
    {
        Image = input.Image,
        Type = input.Spec.MachineType == VmRules.NewestMachineType ? null : input.Spec.MachineType ?? input.Record.MachineType,
        HardwareVersion = input.Spec.EffectiveHardwareVersion,
        Firmware = input.Spec.Firmware,
        Offloads = HasOffloads(input.Spec),
        PortableOffloads = HasOffloads(input.Spec),
        Cpu = input.Spec.Cpu with { Model = input.Spec.EffectiveCpuModel },
        HasSeed = input.Spec.CloudInit is not null,
        HidesSuspend = true,
        Memory = input.Spec.Memory,
        Disks =
        [
            .. input.Spec.Disks.Zip(
                input.Disks,
                (d, seen) => new VmDisk { Name = d.Name, Device = d.Device, Volume = seen.Volume, Uid = seen.Uid, Term = seen.Term }),
        ],
        Networks = [.. input.Spec.Networks.Select(network => network with { Mac = network.MacWith(input.MacSeed ?? input.Uid) })],
    };

    /// <summary>The machine type with its version, or null. It becomes an argument of every later QEMU.</summary>
    public static string? ReportedType(VmInput input) =>
        input.Primary.Report?.MachineType is { } type and not VmRules.NewestMachineType && MachineType().Match(type).Value == type
        && type.Length > 0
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

    private static bool HasOffloads(VmSpec spec) => spec is { EffectiveHardwareVersion: > 1, Protection.Mode: ProtectionMode.Restart }
        && spec.Networks.Any(network => network.Model == NetworkModel.Virtio);

    [GeneratedRegex(VmRules.MachineTypePattern, RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex MachineType();
}
