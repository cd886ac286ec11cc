namespace Colo.Replication;

public enum ResyncState
{
    Copying,
    Completed,
    Interrupted,
}

/// <summary>How far a resync is.</summary>
/// <param name="State">Running, or how it ended.</param>
/// <param name="Mode">How much of the device is to be copied.</param>
/// <param name="DoneBytes">Copied, in disk order.</param>
/// <param name="TotalBytes">To be copied: what differs, or the device.</param>
/// <param name="ZeroBytes">Of what is done: sent as zeroes rather than data.</param>
/// <param name="BytesPerSecond">Since the start.</param>
/// <param name="Started">When.</param>
/// <param name="EstimatedFinish">At the present speed; null before there is one.</param>
/// <param name="Failure">Why it was interrupted. While it runs: what it cannot read; it tries again by itself.</param>
public sealed record ResyncProgress(
    ResyncState State,
    AttachMode Mode,
    long DoneBytes,
    long TotalBytes,
    long ZeroBytes,
    long BytesPerSecond,
    DateTimeOffset Started,
    DateTimeOffset? EstimatedFinish,
    string? Failure = null);
