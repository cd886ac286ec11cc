using Colo.Contracts;

namespace Colo.Operator.Volumes.Status;

/// <summary>Changes of counters are written rarely, so that thousands of idle volumes do not load the API server.</summary>
public static class StatusDiff
{
    /// <summary>Progress causes a status write in steps of this many percent.</summary>
    private const double ProgressStep = 10;

    public static bool Differs(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now) => Of(before) != Of(now);

    public static bool DiffersAtAll(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now) =>
        VolumeDocument.ToJson(WithoutTimestamps(before)) != VolumeDocument.ToJson(WithoutTimestamps(now));

    private static string Of(ReplicatedVolumeStatus status) => VolumeDocument.ToJson(WithoutTimestamps(status) with
    {
        // Messages contain counters. Their meaning is also in a phase, state or reason.
        Message = "",
        Replicas = [.. status.Replicas.Select(r => r with { LastSeen = null, Checksums = WithoutCounters(r.Checksums) })],
        Checkpoint = null,
        Buffer = null,
        Resync = status.Resync is { } resync
            ? new ResyncStatus { Percent = Math.Floor(resync.Percent / ProgressStep) }
            : null,
        Fill = status.Fill is { } fill ? fill with { Percent = Math.Floor(fill.Percent / ProgressStep), Done = default } : null,
        Verify = status.Verify is { } verify
            ? verify with
            {
                Percent = Math.Floor(verify.Percent / ProgressStep),
                DifferentBytes = new(Math.Min(verify.DifferentBytes.Bytes, 1)),
                RepairedBytes = null,
            }
            : null,
        Conditions = [.. status.Conditions.Select(c => c with { Message = "", LastTransitionTime = null, ObservedGeneration = null })],
        Term = 0,
        CurrentPrimary = "",
        CurrentSecondary = "",
        OtherSecondaries = null,
        NextSecondary = null,
        SecondaryState = default,
    });

    /// <summary>Each crash uncovers a part of every volume of its node, so only complete coverage counts.</summary>
    private static ChecksumStatus? WithoutCounters(ChecksumStatus? checksums) => checksums is null ? null : new()
    {
        CoveredPercent = checksums.CoveredPercent / 100,
        DamagedBytes = Math.Sign(checksums.DamagedBytes),
        RepairedBlocks = long.LeadingZeroCount(checksums.RepairedBlocks),
    };

    /// <summary>LastSeen of an online agent changes constantly, so it never causes a write by itself.</summary>
    private static ReplicatedVolumeStatus WithoutTimestamps(ReplicatedVolumeStatus status) => status with
    {
        Replicas = [.. status.Replicas.Select(r => r with { LastSeen = r.Online ? null : r.LastSeen })],
        Conditions = [.. status.Conditions.Select(c => c with { LastTransitionTime = null, ObservedGeneration = null })],
        RecordRevision = null,
        RecordRollbackTerm = null,
        RecordId = null,
        AdoptedUid = null,
        Initialized = null,
        RecordContent = null,
        RecordFill = null,
        Consumers = null,
        MinSizeBytes = null,
        LastUpdateTime = null,

        // The writer sets this field, and the publisher compares it separately.
        ObservedGeneration = null,
    };
}
