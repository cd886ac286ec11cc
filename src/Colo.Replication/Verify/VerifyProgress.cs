using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The progress or result of a verify.</summary>
/// <param name="Id">The ID that the caller chose.</param>
/// <param name="DifferentBytes">Total size of the blocks (<see cref="ChecksumDevice.BlockBytes"/>) that differed.</param>
/// <param name="FirstDifference">Offset of the first block that differed, if any.</param>
/// <param name="Ended">Null while the verify runs.</param>
/// <param name="RepairedBytes">Total size of the sectors that only one disk could read, and that were copied to the other.</param>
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
    long RepairedBytes = 0);
