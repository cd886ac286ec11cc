using Colo.Contracts;

namespace Colo.Agent.Network;

/// <summary>
/// Decides from the answers to probes whether a link carries data. It counts rounds and not time, so that a pause of this process is
/// no fault of the link.
/// </summary>
internal sealed class LinkHealth
{
    /// <summary>A link fails when this many probes of one size are lost in a row.</summary>
    public const int MaxLost = 4;

    /// <summary>A link that has failed must answer for this many rounds, so that a loose plug does not take the data again.</summary>
    public const int RoundsToReturn = 24;

    /// <summary>A working link gets a full-size probe in every such round.</summary>
    private const int FullSizeEvery = 4;

    /// <summary>The peer may learn of a new link one call of the operator later. This covers that at the shortest interval.</summary>
    private const int RoundsToStart = 250;

    private long rounds;
    private int lostSmall;
    private int lostFull;
    private int goodRounds;

    public LinkState State { get; private set; } = LinkState.Testing;

    /// <summary>Counts the probes that the caller sends next.</summary>
    /// <returns>True if it must send a full-size probe beside the small one.</returns>
    public bool BeginRound()
    {
        bool hasFailed = lostSmall >= MaxLost || lostFull >= MaxLost;
        goodRounds = hasFailed ? 0 : Math.Min(goodRounds + 1, RoundsToReturn);
        State = State == LinkState.Testing && rounds < RoundsToStart ? State
            : hasFailed ? lostSmall > 0 ? LinkState.NoAnswer : LinkState.DropsLargePackets
            : goodRounds == RoundsToReturn ? LinkState.Up
            : State;
        bool isFullSize = rounds++ % FullSizeEvery == 0 || State != LinkState.Up || lostFull > 0;
        (lostSmall, lostFull) = (Math.Min(lostSmall + 1, MaxLost), Math.Min(lostFull + (isFullSize ? 1 : 0), MaxLost));
        return isFullSize;
    }

    public void Answered(bool isFullSize)
    {
        (lostSmall, lostFull) = (0, isFullSize ? 0 : lostFull);
        State = State == LinkState.Testing && isFullSize ? LinkState.Up : State;
    }
}
