using Colo.Contracts;

namespace Colo.Replication;

/// <summary>How far a comparison of the two disks is, or how it ended.</summary>
/// <param name="Id">As its caller named it.</param>
/// <param name="State">Whether it runs, or how it ended.</param>
/// <param name="CheckedBytes">Compared so far, in disk order.</param>
/// <param name="TotalBytes">The size of the disk.</param>
/// <param name="DifferentBytes">In blocks that differed, in units of <see cref="ChecksumDevice.BlockBytes"/>.</param>
/// <param name="FirstDifference">Offset of the first block that differed; null if there was none.</param>
/// <param name="Started">When it began.</param>
/// <param name="Ended">Null while it runs.</param>
/// <param name="Failure">Why it did not complete.</param>
/// <param name="RepairedBytes">In sectors that only one disk could read, and that were copied to the other.</param>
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
