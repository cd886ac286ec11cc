using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// DifferentBytes counts whole blocks (<see cref="ChecksumDevice.BlockBytes"/>). RepairedBytes counts the sectors that only one disk could
/// read. FirstDifference is an offset. Ended is null while the verify runs. After a completed one, Failure describes what it found in
/// snapshots, or the result of a choice.
/// </summary>
public sealed record VerifyProgress(
    string Id,
    VerifyState State,
    long CheckedBytes,
    long TotalBytes,
    long DifferentBytes,
    long? FirstDifference,
    DateTimeOffset Started,
    DateTimeOffset? Ended = null,
    string? Failure = null,
    long RepairedBytes = 0)
{
    public bool IsOfSingleCopy { get; init; }
}
