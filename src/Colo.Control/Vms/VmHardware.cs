using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>Fixes the hardware of a VM when it boots.</summary>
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
        Memory = input.Spec.Memory,
        Disks =
        [
            .. input.Spec.Disks.Zip(
                input.Disks,
                (d, seen) => new VmDisk { Name = d.Name, Device = d.Device, Volume = seen.Volume, Uid = seen.Uid, Term = seen.Term }),
        ],
        Networks = [.. input.Spec.Networks.Select(network => network with { Mac = network.Mac ?? MacOf(input.Uid, network.Name) })],
    };

    /// <summary>The first byte marks a locally administered unicast address.</summary>
    private static string MacOf(string uid, string network) =>
        "52" + string.Concat(SHA256.HashData(Encoding.UTF8.GetBytes($"{uid}/{network}")).Take(5).Select(b => $":{b:x2}"));
}
