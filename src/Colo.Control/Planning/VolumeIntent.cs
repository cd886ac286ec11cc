using Colo.Contracts;

namespace Colo.Control;

/// <summary>The user's pending requests. The caller stores them until they are fulfilled or refused.</summary>
public sealed record VolumeIntent
{
    public static readonly VolumeIntent None = new();

    /// <summary>A request expires if it does not start within this time, because the user may have acted otherwise by then.</summary>
    public static readonly TimeSpan RequestLifetime = TimeSpan.FromMinutes(1);

    /// <summary>The node that shall become primary without loss.</summary>
    public string? SwitchOverTo { get; init; }

    public FailoverRequest? Failover { get; init; }

    /// <summary>A checkpoint now, whatever the interval.</summary>
    public bool Checkpoint { get; init; }

    /// <summary>The node whose copy is to be filled again.</summary>
    public string? Resync { get; init; }

    /// <summary>Names the comparison of both copies that shall begin now; null: none was requested.</summary>
    public string? Verify { get; init; }

    public bool Delete { get; init; }

    /// <summary>When the latest request was made. Null: there is none, or an older version wrote it.</summary>
    public DateTimeOffset? RequestedAt { get; init; }

    /// <summary>Without the requests that were made too long ago to be begun now.</summary>
    public VolumeIntent WithoutExpired(DateTimeOffset now) =>
        now - RequestedAt > RequestLifetime ? new VolumeIntent { Delete = Delete } : this;
}

/// <summary>A failover that a person asks for.</summary>
/// <param name="OfTerm">The term the person saw: once the record is past it, the request is fulfilled and never applies again.</param>
/// <param name="RecoveryPoint">Null: the spec's.</param>
/// <param name="ForceUid">The volume's UID, spelled out: promotes a copy that is known to miss writes.</param>
/// <param name="AcceptDataLoss">The second half of a forced failover.</param>
public sealed record FailoverRequest(
    long OfTerm, RecoveryPoint? RecoveryPoint = null, string? ForceUid = null, bool AcceptDataLoss = false);
