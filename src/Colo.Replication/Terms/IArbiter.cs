using Colo.Contracts;

namespace Colo.Replication;

public enum ArbiterOutcome
{
    /// <summary>The update is recorded; <see cref="ArbiterAnswer.Record"/> is the record with its new revision.</summary>
    Updated,

    /// <summary>Another writer changed the record first. <see cref="ArbiterAnswer.Record"/> is the current one.</summary>
    Conflict,

    /// <summary>No answer. The update may have been applied. A read or a retry shows whether it was.</summary>
    Unavailable,
}

public readonly record struct ArbiterAnswer(ArbiterOutcome Outcome, VolumeRecord? Record)
{
    public static ArbiterAnswer Unavailable => new(ArbiterOutcome.Unavailable, null);

    public static ArbiterAnswer Updated(VolumeRecord record) => new(ArbiterOutcome.Updated, record);

    public static ArbiterAnswer Conflict(VolumeRecord current) => new(ArbiterOutcome.Conflict, current);
}

/// <summary>
/// Stores the volume record, which decides who may write. Kubernetes, a file or the simulator backs it. It relies on compare-and-swap only,
/// never on clocks.
/// </summary>
/// <remarks>Implementations return <see cref="ArbiterOutcome.Unavailable"/> instead of throwing.</remarks>
public interface IArbiter
{
    /// <summary>A linearizable read: the record is never older than a completed update. Null if there is no answer.</summary>
    ValueTask<VolumeRecord?> ReadAsync(VolumeUid volume, CancellationToken token);

    /// <summary>Replaces the record if it still has the revision of <paramref name="expected"/>.</summary>
    ValueTask<ArbiterAnswer> TryUpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token);
}
