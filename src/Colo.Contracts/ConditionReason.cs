namespace Colo.Contracts;

/// <summary>Reasons of a volume's conditions. <c>make reference</c> copies the summaries into docs/reference/conditions.md.</summary>
public static class ConditionReason
{
    /// <summary>Ready is True. The primary serves reads and writes.</summary>
    public const string PrimaryServes = "PrimaryServes";

    /// <summary>Ready is False. The primary holds the guest's writes, and the message says why.</summary>
    public const string WritesHeld = "WritesHeld";

    /// <summary>Superseded is True. Another cluster was promoted, and the workload runs there.</summary>
    public const string PromotedElsewhere = "PromotedElsewhere";

    /// <summary>Superseded is Unknown. The site has had an outage, and has not read the volume's backup target since.</summary>
    public const string Unchecked = "Unchecked";

    /// <summary>Superseded is False. The volume belongs to a Standby, which admits no VM or pod until it is promoted.</summary>
    public const string Standby = "Standby";

    /// <summary>BackupsReachable is False. The message names the target and its failure.</summary>
    public const string TargetFails = "TargetFails";

    /// <summary>CopiesDiffered is True. Both versions are saved until a user chooses one.</summary>
    public const string BlocksSaved = "BlocksSaved";

    /// <summary>CopiesDiffered is True. The blocks could not be saved, so the copies still differ.</summary>
    public const string BlocksNotSaved = "BlocksNotSaved";

    /// <summary>Ready and Protected are False. The content of <c>spec.source</c> is being copied.</summary>
    public const string Filling = "Filling";

    /// <summary>Ready and Protected are False. The content of <c>spec.source</c> could not be copied.</summary>
    public const string FillFailed = "FillFailed";

    /// <summary>Ready and Protected are False. The volume waits for the copies of a former volume instead of starting empty.</summary>
    public const string AwaitsCopies = "AwaitsCopies";

    /// <summary>Ready or Protected is not True. An agent renews its Lease, but the operator cannot connect to it.</summary>
    public const string AgentUnreachable = "AgentUnreachable";

    /// <summary>Protected or FullyReplicated is True. Enough copies hold every acknowledged write.</summary>
    public const string InSync = "InSync";

    /// <summary>FullyReplicated is False. A copy is unreachable, faulted or rejected, or its pool fails.</summary>
    public const string CopyUnavailable = "CopyUnavailable";

    /// <summary>FullyReplicated is False. A copy is being created, or catches up.</summary>
    public const string Syncing = "Syncing";

    /// <summary>FullyReplicated is False. No further node fits, and the message gives the reason for each.</summary>
    public const string NoPlacement = "NoPlacement";

    /// <summary>FullyReplicated is False. A third copy needs the agents of this release on the nodes of all copies.</summary>
    public const string AgentOutdated = "AgentOutdated";

    /// <summary>Degraded is False.</summary>
    public const string AsExpected = "AsExpected";

    /// <summary>Resyncing is True.</summary>
    public const string CopyRuns = "CopyRuns";

    /// <summary>Resyncing is False.</summary>
    public const string NoCopy = "NoCopy";

    /// <summary>FailoverInProgress is False.</summary>
    public const string None = "None";

    /// <summary>SpecApplied is True.</summary>
    public const string AsSpecified = "AsSpecified";

    /// <summary>DataDamaged is True. The other copy has these blocks, and repairs them.</summary>
    public const string OneCopyDamaged = "OneCopyDamaged";

    /// <summary>DataDamaged is True. No copy in sync has these blocks, so reads of them fail. The message names the ranges.</summary>
    public const string NoGoodCopy = "NoGoodCopy";

    /// <summary>DataDamaged is False. No read has found a block that is still damaged.</summary>
    public const string NoKnownDamage = "NoKnownDamage";

    /// <summary>BufferFull is True. The message names the node and the buffer's size.</summary>
    public const string BufferPressure = "BufferPressure";

    /// <summary>BufferFull is False.</summary>
    public const string BelowHighWater = "BelowHighWater";
}
