using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The secondary's side of an attach and a resync. It reports its lineage, and the primary announces the next generation. An unannounced
/// write erases the generation, because a primary without a lineage (QEMU) changes the disk without tracking it.
/// </summary>
public sealed partial class SecondaryReplica
{
    private readonly Func<Task> beforeOverwrite;
    private bool isResyncTarget;

    /// <summary>The next primary must announce a generation before it writes.</summary>
    private bool awaitsAnnouncement = true;

    /// <summary>The disk or the buffers were full in this epoch, so the next resync may need the space of the buffers.</summary>
    private bool ranOutOfSpace;

    /// <summary>The disk is the target of a resync. Its latest content must not be promoted before the next checkpoint.</summary>
    public bool IsResyncing => isResyncTarget || IsPartlyResynced;

    /// <summary>A resync is running, and the content from before it can still be promoted (LastCheckpoint).</summary>
    public bool HoldsOlder => isResyncTarget && HoldsCheckpoint;

    /// <summary>A resync is overwriting a complete copy, and that content is not kept.</summary>
    public bool HasDroppedOlder => isResyncTarget && !HoldsCheckpoint && lineage.Record is { HadContent: true, Target.IsNone: false };

    /// <summary>
    /// Called when a primary has connected and no other connection is left. Clears a failed write of an earlier resync, which the new
    /// resync repeats. Otherwise no resync could complete again.
    /// </summary>
    public void PrimaryConnected()
    {
        follower?.End("a primary has connected again");
        if (isResyncTarget)
        {
            ForgetForwardFailure();
        }
    }

    public LineageReport ReportLineage()
    {
        LineageReport report = lineage.Report();
        return report with
        {
            ChecksAllData = disk is LayeredDisk { Checksums.ChecksAllData: true },
            CheckpointSequence = CheckpointSequence,
            Record = HoldsOlder ? report.Record : report.Record with { BeforeResync = [], SyncPointBeforeResync = 0 },
        };
    }

    /// <summary>Stores what the primary knows about its guests. It is durable on return.</summary>
    public ValueTask AddGuestsAsync(GuestHistory guests)
    {
        highestGuestToken = Math.Max(highestGuestToken, guests.Token);
        highestDroppedToken = Math.Max(highestDroppedToken, guests.DroppedFollower);
        if (Follower is { } older && older.Token <= guests.Token)
        {
            // A takeover would discard the writes of that guest, and could not fence it.
            older.End($"a guest with fencing token {guests.Token} uses the volume");
        }

        if (Follower is { } dropped && dropped.Token <= guests.DroppedFollower)
        {
            // A restored record of the VM may still name it. Its takeover would discard all writes from now on.
            dropped.Leave("the primary VM continues without it");
        }

        if (guests.RevokedBelow > lineage.Record.Guests.RevokedBelow)
        {
            // The pod may be gone again before the next check of the record.
            Follower?.End("a pod uses the volume");
        }

        return lineage.AddGuestsAsync(guests);
    }

    /// <summary>Stores the announcement that a primary sends before its first write. It is durable on return.</summary>
    /// <exception cref="ReplicationException">The replica is not started, the term is stale, or this copy has changed.</exception>
    public async ValueTask AnnounceAsync(LineageAnnouncement announcement)
    {
        terms.Refuse(announcement.Term);
        using Scope locked = await calls.LockAsync();
        Tasks.ThrowIfStopped();
        if (serving != Serving.Replicating || !terms.IsCurrent(announcement.Term))
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the secondary is not started under the announced term");
        }

        follower?.End("a primary has connected again");
        bool mayKeepOlder = IsConsistent;
        await beforeOverwrite();
        await (announcement.IsEqual ? ValueTask.CompletedTask : DropDoubtfulCacheAsync());
        await lineage.AcceptAnnouncementAsync(announcement);
        awaitsAnnouncement = false;
        await ForgetOldCheckAsync();

        // This attach makes the range of a failed write equal again.
        ForgetForwardFailure();
        if (isResyncTarget && (announcement.IsEqual || (ranOutOfSpace && !await MustKeepOlderAsync(isBufferFull: false))))
        {
            // An equal copy gets no resync, so that phase ends here, without a checkpoint until the next one. If space ran out, the
            // resync runs without the older content.
            await SwapAsync(announcement.IsEqual ? EpochPhase.Viewless : EpochPhase.Filling);
        }
        else if (!isResyncTarget && !announcement.IsEqual)
        {
            // This copy could not read from the record that it is out of date, so it was not reset.
            await SwapAsync(mayKeepOlder ? EpochPhase.FillingOverOlder : EpochPhase.Filling);
        }

        Tasks.Assert(announcement.IsEqual || !rotation.Stored.IsInSync, "a resync is stored in the epoch record before it writes");
        Tasks.Assert(!announcement.IsEqual || !isResyncTarget, "an equal copy gets no resync");
    }

    /// <summary>
    /// After an interrupted flush, clean pages may hold data that the medium lacks. The resync would find them equal, and no flush would
    /// write them. This must precede the announcement, which erases that note. After a failed flush, the open has dropped the pages.
    /// </summary>
    private async ValueTask DropDoubtfulCacheAsync()
    {
        if (lineage.Record.HasInterruptedFlush && disk is ILocalDisk file
            && await file.DropCacheAsync(new(0, file.LengthBytes)) is not BlockStatus.Ok and var status)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the disk's page cache cannot be dropped: {status}");
        }
    }

    /// <summary>
    /// The older content may be the last consistent copy. A lack of space ends it only if that lets the resync complete. The secondary
    /// does not know which ranges will follow, so it assumes that they fill the whole disk.
    /// </summary>
    /// <param name="isBufferFull">The medium of the buffers has no space. False if the disk has none.</param>
    private async ValueTask<bool> MustKeepOlderAsync(bool isBufferFull) =>
        HoldsOlder && !(epochs.IsInPool ? await epochs.DiskFitsWithoutBuffersAsync() : isBufferFull);

    /// <summary>The disk holds one known generation, which is worth keeping during a resync.</summary>
    private bool IsConsistent => lineage.Record is { Current.IsNone: false, Target.IsNone: true };

    private bool IsPartlyResynced => !lineage.Record.Target.IsNone;

    /// <summary>Called at the first unannounced write. If it returns false, the write must not happen.</summary>
    private async ValueTask<bool> TryForgetLineageAsync()
    {
        try
        {
            await beforeOverwrite();
            await lineage.ForgetAsync(IsResyncing);
            awaitsAnnouncement = false;
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private async ValueTask CompleteResyncAsync()
    {
        if (!IsPartlyResynced)
        {
            return;
        }

        BlockStatus flushed = await disk.FlushAsync();
        if (flushed != BlockStatus.Ok)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the disk cannot be flushed after the resync: {flushed}");
        }

        try
        {
            await lineage.CompleteResyncAsync();

            // If the checkpoint still fails, a primary without a lineage begins another resync. Its first write must store that again.
            awaitsAnnouncement |= lineage.Record.Current.IsNone;
        }
        catch (IOException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the replica's metadata cannot be stored: {e.Message}", inner: e);
        }
    }
}
