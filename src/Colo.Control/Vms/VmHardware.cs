using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>Fixes the hardware of a VM when it boots, and compares what its two nodes make of it.</summary>
internal static class VmHardware
{
    public static VmMachine Of(VmInput input) => new()
    {
        Image = input.Image,
        HardwareVersion = input.Spec.EffectiveHardwareVersion,
        Firmware = input.Spec.Firmware,
        Offloads = input.Spec is { EffectiveHardwareVersion: > 1, Protection.Mode: ProtectionMode.Restart }
            && input.Spec.Networks.Any(network => network.Model == NetworkModel.Virtio),
        Cpu = input.Spec.Cpu with { Model = input.Spec.EffectiveCpuModel },
        HasSeed = input.Spec.CloudInit is not null,
        Memory = input.Spec.Memory,
        Disks =
        [
            .. input.Spec.Disks.Zip(
                input.Disks,
                (d, seen) => new VmDisk { Name = d.Name, Device = d.Device, Volume = seen.Volume, Uid = seen.Uid, Term = seen.Term }),
        ],
        Networks = [.. input.Spec.Networks.Select(network => network with { Mac = network.Mac ?? MacOf(input.Uid, network.Name) })],
    };

    /// <summary>Returns why the two instances cannot form a pair, or null. A keeper that has not reported a fact is not compared.</summary>
    public static string? DifferenceOfNodes(VmInput input)
    {
        return Compare("QEMU builds", input.Primary.Report?.Qemu, input.Secondary.Report?.Qemu)
            ?? Compare("processors", input.Primary.Report?.Processor, input.Secondary.Report?.Processor);

        string? Compare(string what, string? first, string? second) => (first, second) is ([_, ..], [_, ..]) && first != second
            ? $"the nodes have different {what}: {first} on {input.Record.Primary!.Node}, {second} on {input.Record.Secondary!.Node}"
            : null;
    }

    /// <summary>A sentence to append to the status, or nothing.</summary>
    public static string EmulationNote(VmInput input) => input.Primary.Report?.KvmFault is [_, ..] fault
        ? $". The VM is emulated, because KVM cannot run a guest on {input.Record.Primary?.Node}: {fault}"
        : "";

    /// <summary>The first byte marks a locally administered unicast address.</summary>
    private static string MacOf(string uid, string network) =>
        "52" + string.Concat(SHA256.HashData(Encoding.UTF8.GetBytes($"{uid}/{network}")).Take(5).Select(b => $":{b:x2}"));
}
