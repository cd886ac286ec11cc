namespace Colo.VmKeeper;

/// <summary>
/// Chooses how long a packet waits before it causes a checkpoint. A single client wants no wait. Many clients gain if the guest can answer
/// more of them first. The wait never exceeds the pause, so it at most doubles what a checkpoint adds to an answer.
/// </summary>
internal sealed class PacketHold
{
    /// <summary>Also for QEMU's user network, which counts no packets.</summary>
    public const int InitialMilliseconds = 2;

    /// <summary>TCP retransmits after 200 ms.</summary>
    private const int MaxMilliseconds = 50;

    /// <summary>More than a slow guest needs for an answer, so that the wait grows until it covers all clients.</summary>
    private const int MillisecondsPerFurtherPacket = 3;

    private (long Packets, long Checkpoints)? last;

    public int Milliseconds { get; private set; } = InitialMilliseconds;

    /// <param name="packets">The number that the guest has sent so far.</param>
    /// <returns>True if the time has changed.</returns>
    public bool Adapt(long packets, long checkpoints, TimeSpan pause)
    {
        int before = Milliseconds;
        if (last is { } earlier && packets > earlier.Packets && checkpoints > earlier.Checkpoints)
        {
            double further = ((double)(packets - earlier.Packets) / (checkpoints - earlier.Checkpoints)) - 1;
            Milliseconds = (int)Math.Clamp(Math.Min(further * MillisecondsPerFurtherPacket, pause.TotalMilliseconds), 1, MaxMilliseconds);
        }

        last = (packets, checkpoints);
        return Milliseconds != before;
    }
}
