using Colo.Contracts;

namespace Colo.Control;

/// <summary>The requests of a VM's pod.</summary>
public static class VmRequests
{
    public const int KeeperMilliCpus = 10;
    public const long KeeperBytes = 80 << 20;

    /// <summary>Most guests are idle most of the time. There is no limit.</summary>
    public const int MilliCpusPerCore = 100;

    /// <summary>QEMU's own code, device models and buffers.</summary>
    private const long QemuOverheadBytes = 256 << 20;

    /// <summary>Page tables and dirty bitmaps grow with the guest. They take less than this fraction of its memory.</summary>
    private const int MappingOverheadDivisor = 128;

    /// <summary>More than any node has. It keeps the sums from overflowing.</summary>
    private const long MaxGuestBytes = 1L << 50;

    public static long QemuBytes(ByteQuantity memory, bool isSecondary)
    {
        long guestBytes = Math.Clamp(memory.Bytes, 0, MaxGuestBytes) * (isSecondary ? 2 : 1);
        return guestBytes + (guestBytes / MappingOverheadDivisor) + QemuOverheadBytes;
    }

    /// <summary>The least that the pod needs. In lockstep it requests whole cores, but only if they fit.</summary>
    public static VmRoom Of(ByteQuantity memory, CpuSpec cpu, bool isSecondary = false) =>
        new(QemuBytes(memory, isSecondary) + KeeperBytes, ((long)cpu.Cores * MilliCpusPerCore) + KeeperMilliCpus, Pods: 1, Devices: 1);
}
