using Colo.Blocks;

namespace Colo.CsiNode.Tests;

public enum DiskFault
{
    /// <summary>A write or flush and all later requests fail, as if the node had died.</summary>
    Cut,

    /// <summary>The power fails at the flush after a write. The first block of that write is lost, and the other writes are not.</summary>
    LostWrite,

    /// <summary>From one write into a hole on, all such writes fail.</summary>
    FullPools,

    /// <summary>One request of any kind fails.</summary>
    OneError,
}

/// <summary>A fault that begins at one request of a disk, and lasts until it is disposed.</summary>
internal sealed class InjectedFault : IDisposable
{
    private const int BlockBytes = 4096;

    private readonly Lock gate = new();
    private readonly MemoryVolume volume;
    private readonly DiskFault fault;
    private int requestsLeft;
    private bool isCut;
    private (int Offset, byte[] Content)? lost;

    /// <param name="number">Counts from 1, and only the requests at which this kind of fault can begin.</param>
    public InjectedFault(MemoryVolume volume, DiskFault fault, int number)
    {
        (this.volume, this.fault, requestsLeft) = (volume, fault, number);
        volume.Disk.Fault = StatusOf;
    }

    /// <summary>The fault begins only at a request below this offset.</summary>
    public long EndBytes { get; init; } = long.MaxValue;

    public bool HasFired => requestsLeft <= 0;

    public void Dispose()
    {
        volume.Disk.Fault = null;
        if (lost is var (offset, content))
        {
            content.CopyTo(volume.Disk.Content[offset..]);
        }
    }

    private BlockStatus StatusOf(string request, long offset)
    {
        lock (gate)
        {
            bool counts = fault switch
            {
                DiskFault.Cut => request != "read",
                DiskFault.LostWrite => request == "write",
                DiskFault.FullPools => request == "write" && volume.IsHole(offset),
                _ => true,
            };
            bool begins = counts && offset < EndBytes && --requestsLeft == 0;
            if (begins && fault == DiskFault.LostWrite)
            {
                lost = ((int)offset, volume.Disk.Content.Slice((int)offset, BlockBytes).ToArray());
            }

            isCut |= (begins && fault == DiskFault.Cut) || (lost is not null && request == "flush");
            return isCut || (begins && fault == DiskFault.OneError) ? BlockStatus.IoError
                : counts && HasFired && fault == DiskFault.FullPools ? BlockStatus.NoSpace
                : BlockStatus.Ok;
        }
    }
}
