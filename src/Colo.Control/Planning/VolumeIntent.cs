using Colo.Contracts;

namespace Colo.Control;

/// <summary>The user's pending requests. The caller stores them until they are fulfilled or refused.</summary>
public sealed record VolumeIntent
{
    public static readonly VolumeIntent None = new();

    /// <summary>A request expires if it does not start within this time, because the user may have acted otherwise by then.</summary>
    public static readonly TimeSpan RequestLifetime = TimeSpan.FromMinutes(1);

    public string? SwitchOverTo { get; init; }

    public FailoverRequest? Failover { get; init; }

    public bool Checkpoint { get; init; }

    public string? Resync { get; init; }

    public string? Verify { get; init; }

    public bool Delete { get; init; }

    /// <summary>When the latest request was made, or null if unknown. The operator sets it only for a failover.</summary>
    public DateTimeOffset? RequestedAt { get; init; }

    /// <summary>Drops requests that are too old to start. Call this in every reconcile.</summary>
    public VolumeIntent WithoutExpired(DateTimeOffset now, VolumeRecord? record = null) =>
        now - RequestedAt > RequestLifetime ? OnlyStarted(record) : this;

    /// <summary>Keeps only a change of primary that the record already shows. Any other request can still be dropped safely.</summary>
    public VolumeIntent OnlyStarted(VolumeRecord? record) => new()
    {
        SwitchOverTo = record?.Primary == SwitchOverTo ? SwitchOverTo : null,
        Failover = record?.Term > Failover?.OfTerm ? Failover : null,
        Delete = Delete,
        RequestedAt = RequestedAt,
    };
}

/// <param name="OfTerm">
/// The term that the user saw. Once the record has a higher term, the request is fulfilled and never applies again.
/// </param>
/// <param name="RecoveryPoint">Null: use the spec's value.</param>
/// <param name="ForceUid">The volume's UID, as confirmation to promote a copy that is known to lack writes.</param>
/// <param name="AcceptDataLoss">The second confirmation that a forced failover requires.</param>
public sealed record FailoverRequest(
    long OfTerm, RecoveryPoint? RecoveryPoint = null, string? ForceUid = null, bool AcceptDataLoss = false)
{
    /// <summary>True if this request began the record's term. A forced rebuild of a lost record skips terms.</summary>
    internal bool Began(VolumeRecord record) =>
        OfTerm == record.Term - 1 || (AcceptDataLoss && OfTerm < record.Term && record.RollbackTerm == record.Term);
}
