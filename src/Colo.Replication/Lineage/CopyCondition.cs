namespace Colo.Replication;

/// <summary>The risk that a copy lacks writes, from the lowest to the highest.</summary>
internal enum LossLevel
{
    None,

    /// <summary>The node of this primary has rebooted. Only an attach can show that it was not reverted.</summary>
    Unconfirmed,

    /// <summary>The agent died in a flush. Such a flush has usually succeeded, so the copy may take over.</summary>
    InterruptedFlush,

    /// <summary>This primary lost power without unflushed writes. A node that was reverted while running looks the same.</summary>
    LostIdleCache,

    LostCache,

    /// <summary>The copy may lack flushed writes too.</summary>
    Older,
}

/// <param name="NeedsRecopy">The unflushed extents must be copied from the other disk.</param>
internal readonly record struct CopyCondition(LossLevel Loss, bool NeedsRecopy, CopyFault? Fault)
{
    /// <summary>The other copy may have acknowledged writes that this one lacks.</summary>
    public bool MayBeIncomplete => Loss >= LossLevel.LostIdleCache;

    /// <summary>Runs on the I/O path, so it must not allocate.</summary>
    /// <param name="diskFailed">The disk has lost writes, and the lineage does not say so yet.</param>
    /// <param name="awaitsTakeover">A primary waits for its secondary to take over. Only then is its loss a fault.</param>
    public static CopyCondition Of(LineageRecord? lineage, bool diskFailed = false, CopyFault? fault = null, bool awaitsTakeover = false)
    {
        LossLevel loss = lineage switch
        {
            _ when fault is { Kind: CopyFaultKind.OlderCopy } => LossLevel.Older,
            _ when diskFailed => LossLevel.LostCache,
            { MayMissWrites: true } => LossLevel.LostCache,
            { Attached: true, HasNewLife: true } => LossLevel.LostIdleCache,
            { HasInterruptedFlush: true } => LossLevel.InterruptedFlush,
            { Attached: true, HasRebooted: true } => LossLevel.Unconfirmed,
            _ => LossLevel.None,
        };
        CopyFault? reported = !awaitsTakeover || loss == LossLevel.Older ? fault
            : loss == LossLevel.LostCache || lineage is not { HasNewLife: false } ? CopyFault.MissesWrites
            : loss == LossLevel.InterruptedFlush ? CopyFault.InterruptedFlush
            : CopyFault.Unconfirmed;
        return new(loss, loss == LossLevel.LostCache || lineage is { HasInterruptedFlush: true }, reported);
    }
}
