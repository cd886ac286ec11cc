using System.Numerics;
using Colo.Contracts;

namespace Colo.Agent.Network;

/// <summary>
/// Decides from the answers to probes whether a link carries data. It counts lost probes and not time, so that a pause of this process
/// is no fault of the link. A late answer still counts.
/// </summary>
internal sealed class LinkHealth
{
    /// <summary>A link fails when this many probes of one size are lost in a row.</summary>
    private const int MaxLostInARow = 4;

    /// <summary>It also fails with this many losses in its window, because TCP is then slower than on the usual network.</summary>
    private const int MaxLostInWindow = 3;

    /// <summary>A working link gets a full-size probe in every such round.</summary>
    private const int FullSizeEvery = 8;

    private const int WindowProbes = 64;
    private const ulong LatestProbes = (1 << MaxLostInARow) - 1;

    /// <summary>A failed link must stay without a loss for its whole window, and at least for this time.</summary>
    private static readonly TimeSpan ReturnAfter = TimeSpan.FromSeconds(3);

    /// <summary>The peer may learn of a new link some calls of the operator later.</summary>
    private static readonly TimeSpan TestingTime = TimeSpan.FromSeconds(15);

    /// <summary>A bit for each of the last small probes that has no answer. Bit 0 is the newest. A new link counts as silent.</summary>
    private ulong unanswered = LatestProbes;
    private int lostFull;
    private TimeSpan failedAt;

    public LinkState State { get; private set; } = LinkState.Testing;

    /// <summary>False until a new TCP connection to each of the peer's ports has worked, and while one fails.</summary>
    public bool AcceptsConnections { get; set; }

    /// <summary>The number of the newest small probe. It wraps.</summary>
    public byte Sequence { get; private set; }

    /// <summary>Such a peer gets few probes, and no large ones. They would wait in the kernel for its hardware address.</summary>
    public bool IsSilent => (unanswered & LatestProbes) == LatestProbes;

    /// <summary>Judges the link, and counts the probes that the caller sends next.</summary>
    /// <param name="age">The time since the link was added.</param>
    /// <returns>True if the caller must send a full-size probe beside the small one.</returns>
    public bool BeginRound(TimeSpan age)
    {
        ulong lost = unanswered & ~LatestProbes;
        LinkState? fault = IsSilent || !AcceptsConnections ? LinkState.NoAnswer
            : lostFull >= MaxLostInARow && (unanswered & 1) == 0 ? LinkState.DropsLargePackets
            : BitOperations.PopCount(lost) >= MaxLostInWindow ? LinkState.Lossy
            : null;
        failedAt = fault is null ? failedAt : age;
        State = State == LinkState.Testing && age < TestingTime ? State
            : fault ?? (lost == 0 && lostFull < MaxLostInARow && age - failedAt >= ReturnAfter ? LinkState.Up : State);
        bool isFullSize = !IsSilent && (Sequence % FullSizeEvery == 0 || State == LinkState.Testing || lostFull > 0);
        (unanswered, lostFull) = ((unanswered << 1) | 1, Math.Min(lostFull + (isFullSize ? 1 : 0), MaxLostInARow));
        Sequence++;
        return isFullSize;
    }

    public void Answered(byte sequence) => unanswered &= (byte)(Sequence - sequence) is < WindowProbes and var at ? ~(1UL << at) : ~0UL;

    public void AnsweredFullSize()
    {
        lostFull = 0;
        if (State == LinkState.Testing && AcceptsConnections)
        {
            (State, unanswered) = (LinkState.Up, 0);
        }
    }
}
