namespace Colo.Replication;

public enum ResyncState
{
    Copying,
    Completed,
    Interrupted,
}

/// <param name="TotalBytes">Size of all ranges to compare or copy.</param>
/// <param name="ZeroBytes">The part of DoneBytes that was sent as zeroes, or skipped as a hole of both disks.</param>
/// <param name="BytesPerSecond">Average since the start.</param>
/// <param name="Failure">Why the resync was interrupted. While it runs, the unreadable sector that it is retrying.</param>
public sealed record ResyncProgress(
    ResyncState State,
    AttachMode Mode,
    long DoneBytes,
    long TotalBytes,
    long ZeroBytes,
    long BytesPerSecond,
    DateTimeOffset Started,
    string? Failure = null)
{
    /// <summary>The part of DoneBytes that was copied or zeroed. The rest was equal, or a read of the guest has fetched it.</summary>
    public long CopiedBytes { get; init; }
}
