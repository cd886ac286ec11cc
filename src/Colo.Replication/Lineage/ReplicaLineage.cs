using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Opened once per replica and used in either role. Every change is durable before it takes effect.</summary>
public sealed partial class ReplicaLineage
{
    private readonly WatchedLineageStore store;
    private readonly DirtyMapFile map;
    private readonly Func<GenerationId> newGeneration;
    private readonly SemaphoreSlim mutex = new(1);
    private readonly string life;
    private LineageRecord record;
    private GenerationId recorded;

    private ReplicaLineage(WatchedLineageStore store, LineageRecord record, long lengthBytes, string life, Func<GenerationId> newGeneration)
    {
        (this.store, this.record, this.life, this.newGeneration) = (store, record, life, newGeneration);
        LengthBytes = lengthBytes;
        recorded = record.Recorded;
        map = new DirtyMapFile(store, lengthBytes);
        Activity = new ActivityLog(store, lengthBytes);
        Journal = new WriteJournal(store.Journal, lengthBytes);
        Recent = new RecentWrites(lengthBytes, Journal);
    }

    public long LengthBytes { get; }

    public LineageRecord Record => Volatile.Read(ref record);

    public long DirtyBytes => map.Dirty.SetBytes;

    internal BugLatch Bugs { get; } = new();

    internal DirtyBitmap Dirty => map.Dirty;

    internal ActivityLog Activity { get; }

    internal RecentWrites Recent { get; }

    internal WriteJournal Journal { get; }

    /// <summary>The ranges that a failover reverted to older content. Kept until both copies are equal or the process ends.</summary>
    internal IReadOnlyList<BlockRange> RolledBack { get; private set; } = [];

    /// <summary>True if a dirty map is kept. A degraded primary must then mark every write before it starts.</summary>
    internal bool IsTracking => !Record.Base.IsNone;

    /// <param name="life">See <see cref="LineageRecord.Life"/>. A restart of the process does not change it.</param>
    /// <param name="newGeneration">Creates generation IDs. The default creates random ones.</param>
    public static async ValueTask<ReplicaLineage> OpenAsync(
        ILineageStore store, long lengthBytes, string life, Func<GenerationId>? newGeneration = null)
    {
        ReplicaLineage lineage = new(new(store), await store.ReadAsync(), lengthBytes, life, newGeneration ?? GenerationId.New);
        await lineage.Activity.LoadAsync();
        lineage.LoadJournal();
        if (lineage.IsTracking)
        {
            await lineage.map.LoadAsync();
        }
        else
        {
            // Any bits are left from an outage that has ended, or whose start was not recorded. The activity log covers the latter.
            await lineage.map.EraseAsync();
        }

        return lineage;
    }

    /// <summary>Erases the current generation, because the disk changes without tracking (QEMU as primary, a restored file).</summary>
    /// <param name="isResyncing">The change is a resync, so the disk is inconsistent until <see cref="CompleteResyncAsync"/>.</param>
    public ValueTask ForgetAsync(bool isResyncing = false) => ChangeAsync(async () =>
    {
        await WriteAsync(record.Begin(default).GiveUpMissingWrites() with
        {
            Base = default, Target = isResyncing ? newGeneration() : default, Attached = false, Suspects = [], AtRisk = [],
            UnchangedSince = default, IsRolledBack = record.IsRolledBack && !isResyncing,
        });
        await EndTrackingAsync();
    });

    /// <summary>From now on, every call that syncs a lineage file is listed there while it runs.</summary>
    internal void TrackCallsIn(PendingCalls calls) => store.Calls = calls;

    internal ValueTask NoteRebootAsync() => ChangeAsync(() =>
        record.HasRebooted ? default : WriteUncountedAsync(record with { HasRebooted = true }));

    /// <summary>Notes that a user has accepted this disk. The guests that stayed connected fail if it serves them.</summary>
    internal ValueTask NoteAcceptedAsync() => ChangeAsync(() => WriteAsync(record with
    {
        Losses = record.Losses with { AcceptedDisk = newGeneration() }, SyncPoint = 0, PeerSyncPoint = 0, IsRolledBack = false,
    }));

    /// <summary>Makes an inconsistent disk count as new, so that any primary may overwrite it.</summary>
    public ValueTask ResetAsync() => ChangeAsync(async () =>
    {
        await WriteAsync(LineageRecord.Empty, check: static (_, _) => { });
        await EndTrackingAsync();
    });

    /// <summary>A secondary with a new life may have lost answered writes. The next primary copies them again.</summary>
    public ValueTask CheckLifeAsync() => ChangeAsync(() =>
        record.MayMissWrites || record.Life.Length == 0 || record.Life == life ? ValueTask.CompletedTask
        : WriteAsync(record with { MayMissWrites = true }));

    /// <summary>The extents that this copy had not flushed are copied from the other one.</summary>
    internal ValueTask NoteInterruptedFlushAsync() => ChangeAsync(() => WriteAsync(record with { HasInterruptedFlush = true }));

    /// <summary>Shows that the files can be written, and replaces a damaged record. Changes nothing.</summary>
    public async ValueTask RewriteAsync()
    {
        await ChangeAsync(() => store.WriteAsync(record));
        await store.SyncMapAsync();
    }

    internal ValueTask AddGuestsAsync(GuestHistory guests) =>
        Record.Guests is var known && known.With(guests) == known
            ? ValueTask.CompletedTask
            : ChangeAsync(() => WriteUncountedAsync(record with { Guests = record.Guests.With(guests) }));

    internal ValueTask NoteRepairAsync(bool isPending) =>
        ChangeAsync(() => WriteUncountedAsync(record with { HasPendingRepair = isPending }));

    /// <summary>Ends <see cref="LineageRecord.NeedsVerify"/>, unless the attachment that was verified has ended.</summary>
    internal ValueTask VerifiedAsync(long attachment) => ChangeAsync(() =>
        record.NeedsVerify && attachment == map.Attachment ? WriteUncountedAsync(record with { NeedsVerify = false }) : default);

    internal ValueTask NoteRolledBackAsync() => ChangeAsync(() =>
        record.IsRolledBack ? default : WriteUncountedAsync(record with { IsRolledBack = true }));

    /// <summary>Called on the primary when the secondary has stored the number. False if that attachment has ended.</summary>
    internal ValueTask<bool> TryStoreSyncPointAsync(long attachment, long number) => ChangeAsync(async () =>
    {
        if (attachment != map.Attachment || number < record.SyncPoint)
        {
            return false;
        }

        await (number > record.SyncPoint ? WriteAsync(record with { SyncPoint = number, PeerSyncPoint = number }) : default);
        return true;
    });

    /// <summary>Called on the secondary. The primary has stored the previous number. False if this is not the next one.</summary>
    internal ValueTask<bool> TryAcceptSyncPointAsync(long number, bool settles) => ChangeAsync(async () =>
    {
        if (number - 1 != record.SyncPoint)
        {
            return false;
        }

        await WriteAsync(record with { SyncPoint = number, PeerSyncPoint = number - 1 });
        Recent.BeginPeriod(settles);
        return true;
    });

    /// <summary>Records a clean shutdown. No write may be in flight, and both replicas must be flushed.</summary>
    public async ValueTask CloseCleanAsync()
    {
        await store.SyncMapAsync();
        await Activity.ClearAsync();
        Journal.StoreFor(null);
    }

    /// <summary>The generation is stored with the next change, because only a change could drop it.</summary>
    internal void NoteRecorded(string content) => recorded = Guid.TryParseExact(content, "N", out Guid id) ? new(id) : default;

    public LineageReport Report()
    {
        LineageRecord now = Record with { Life = life };
        DirtyBitmap? dirty = null;
        if (IsTracking || Activity.Count > 0 || now.Suspects.Count + now.AtRisk.Count > 0)
        {
            dirty = new DirtyBitmap(LengthBytes, DirtyMapFile.GrainBytes);
            dirty.UnionWith(map.Dirty);
            SetExtents(dirty, Activity.HotOrCooling());
            SetExtents(dirty, now.Suspects);

            // The caller may be the former secondary, and may have lost power since. Then only this copy has what it had not flushed.
            SetExtents(dirty, now.AtRisk);
        }

        return new(now, dirty) { RecentExtents = RecentExtents(), Journal = JournalOfPrimary() };
    }

    /// <summary>A new term begins a generation. Extents that a crash left in doubt are kept.</summary>
    /// <param name="isForced">The user accepted data loss for this term.</param>
    internal ValueTask BeginTermAsync(Term term, bool isForced = false) => ChangeAsync(async () =>
    {
        if (!record.Target.IsNone)
        {
            throw new ReplicationException(ReplicationFault.Failed, "this copy is inconsistent because its resync did not complete");
        }

        formerPrimary = CompleteJournal() is { } ranges ? (record.Current, ranges) : formerPrimary;
        IReadOnlyList<int> leftover = Activity.HotOrCooling();
        bool lostCache = record.Life.Length > 0 && record.Life != life;
        LineageRecord next = record with { Life = life, HasNewLife = record.HasNewLife || lostCache, HasInterruptedFlush = false };
        if (lostCache)
        {
            // Only with a secondary in sync does the activity log name all unflushed writes, so that they can be copied back.
            CacheLosses losses = record.Losses with { Count = record.Losses.Count + 1 };
            next = next with { LostLife = record.Life, Losses = record.Attached && !IsTracking ? losses : losses.GivenUp() };
        }

        if (leftover.Count + record.Suspects.Count > 0 && record.Attached)
        {
            next = next with
            {
                Suspects = [.. next.Suspects.Union(leftover).Order()],
                MayMissWrites = next.MayMissWrites || record.Life != life,
                HasInterruptedFlush = record.HasInterruptedFlush,
            };
        }
        else if (IsTracking)
        {
            // Marks made after the last sync may be lost, also without a reboot: Linux drops a page whose writeback has failed.
            MarkExtents(leftover);
        }

        if (IsTracking && record.Life != life)
        {
            // These were not flushed when the secondary was lost. The secondary may still have what this disk has now lost.
            MarkExtents(record.AtRisk);
        }

        if (term.Value > next.Term)
        {
            // The former primary's activity log names the recent writes too, unless that node is reverted to a snapshot.
            next = next.Begin(newGeneration()).GiveUpMissingWrites() with
            {
                Term = term.Value,
                Base = next.MapStart,
                UnchangedSince = next.UnchangedSince.IsNone ? next.Current : next.UnchangedSince,
                PeerLife = "",
                FurtherPeers = next.FurtherPeersWithoutLife(),
                AtRisk = [.. next.AtRisk.Union(RecentExtents()).Order()],
            };
        }
        else if (next.Current.IsNone)
        {
            next = next.Begin(newGeneration()) with { Term = term.Value };
        }

        if (!next.Base.IsNone)
        {
            MarkExtents(next.Suspects);
            next = next.GiveUpMissingWrites() with { Suspects = [] };
        }

        await map.SyncAsync();
        await WriteAsync(isForced ? next with { ForcedTerm = term.Value, IsRolledBack = false } : next);
        Recent.Clear();
        Invariant.Assert(
            leftover.Count == 0 || !record.Attached || IsTracking || record.Suspects.Count > 0,
            "the extents of a crash stay in doubt when the log is cleared");
        await Activity.ClearAsync();
    });

    /// <summary>Shows that <see cref="DegradeAsync"/> can write its files. Changes no generation, because a failover may follow.</summary>
    internal ValueTask PrepareDegradeAsync(IEnumerable<BlockRange> inFlight) => ChangeAsync(async () =>
    {
        // The record comes first. A mark would block this thread if the disk hangs.
        await store.WriteAsync(record);
        await (record.Attached ? MarkDoubtfulAsync(inFlight, record.Suspects) : ValueTask.CompletedTask);
    });

    /// <summary>
    /// Starts the dirty map. Called after the volume record says that no secondary is in sync, and before the first degraded write is
    /// acknowledged.
    /// </summary>
    /// <param name="inFlight">Ranges that may have been written on one disk only.</param>
    /// <param name="peerMayHaveLostWrites">The secondary's disk failed. The next attach copies what was not flushed there.</param>
    internal ValueTask DegradeAsync(IEnumerable<BlockRange> inFlight, bool peerMayHaveLostWrites) => ChangeAsync(async () =>
    {
        map.BeginAttachment();
        if (!record.Attached)
        {
            await (record is { ServedAlone: true, UnchangedSince.IsNone: true }
                ? ValueTask.CompletedTask
                : WriteAsync(record with { ServedAlone = true, UnchangedSince = default }));
            return;
        }

        if (peerMayHaveLostWrites)
        {
            Journal.AddWholeDisk();
        }

        int[] atRisk = [.. Activity.HotOrCooling().Union(record.AtRisk).Order()];
        await MarkDoubtfulAsync(inFlight, record.Suspects);
        await WriteAsync(record.Begin(newGeneration()).GiveUpMissingWrites() with
        {
            Base = record.MapStart,
            UnchangedSince = default,
            Attached = false,
            ServedAlone = true,
            Suspects = [],
            AtRisk = atRisk,
            PeerLife = peerMayHaveLostWrites ? "" : record.PeerLife,
            FurtherPeers = record.FurtherPeersWithoutLife(),
        });
    });

    /// <summary>Merges the secondary's dirty grains into this map. Call it before anything is copied.</summary>
    /// <param name="differences">Narrows a full copy to these grains.</param>
    internal ValueTask<LineageAnnouncement> BeginAttachAsync(
        AttachPlan plan, string node, string peerNode, LineageReport? peer, DirtyBitmap? differences = null) => ChangeAsync(async () =>
    {
        LeaveOthersBehind(peerNode);
        bool copiesAll = plan == AttachPlan.Full && differences is null;
        bool lostWrites = peer?.Record.Life != record.PeerLife || peerNode != record.PeerNode || peer.Record.HasInterruptedFlush;
        LineageRecord next = record.LeavePeersExcept(peerNode) with
        {
            Attached = true,
            HasNewLife = false,
            HasRebooted = false,
            HasPendingRepair = false,
            NeedsVerify = !copiesAll && (record is { HasNewLife: true } or { NeedsVerify: true } or { HasPendingRepair: true }
                || peer?.Record is { HasNewLife: true } or { NeedsVerify: true } or { MayMissWrites: true }),
            PeerNode = peerNode,
            PeerLife = peer?.Record.Life ?? "",
            SyncPoint = Math.Max(record.SyncPoint, peer?.Record.SyncPoint ?? 0) + 1,
            PeerSyncPoint = peer?.Record.SyncPoint ?? 0,
            IsRolledBack = false,
        };
        IReadOnlyList<int> suspects = record.SuspectsWith(peer);
        RecoverJournalFrom(peerNode, peer);
        if (plan == AttachPlan.Rejoin)
        {
            if (peer is null)
            {
                next = next with { UnchangedSince = default };
            }
            else if (record is { Base.IsNone: true, UnchangedSince.IsNone: true })
            {
                // The volume record will name this generation. So it rejects any snapshot from before the restart, without a peer.
                next = next.Begin(newGeneration()) with { UnchangedSince = record.Current };
            }

            await WriteAsync(next with { Suspects = suspects, MayMissWrites = next.MayMissWrites || suspects.Count > next.Suspects.Count });
            return Announcement(node, peer, next.Current, isEqual: true);
        }

        bool isNamed = !record.Base.IsNone && plan != AttachPlan.Full;
        GenerationId from = isNamed ? record.Base : plan == AttachPlan.Bitmap ? record.MapStart : newGeneration();
        if (!record.Attached || record.MayBeReverted || !isNamed)
        {
            // Begin a generation, so that a backup from before this attach can be recognized.
            next = next.Begin(newGeneration());
        }

        if (!isNamed)
        {
            // Give the secondary's content a generation, so that an interrupted resync can resume.
            next = next.BeginMapAt(from);
        }

        foreach (BlockRange range in copiesAll ? [new(0, LengthBytes)] : differences?.SetRanges() ?? [])
        {
            map.Mark(range);
        }

        MarkExtents(suspects);
        if (lostWrites)
        {
            MarkExtents(record.AtRisk);
        }

        foreach (BlockRange range in plan == AttachPlan.Equal ? [] : DirtyRangesOf(peer, node))
        {
            map.Mark(range);
        }

        await map.SyncAsync();
        Invariant.Assert(!copiesAll || Dirty.CountSet == Dirty.GrainCount, "a full copy begins with every grain marked");
        await WriteAsync(next.GiveUpMissingWrites() with { Suspects = [], UnchangedSince = default });
        return Announcement(node, peer, from, plan == AttachPlan.Equal);
    });

    /// <summary>
    /// Notes that the secondary has stored the announcement. A copy of it without the announcement is outdated. Called before anything is
    /// copied and before any bit is cleared.
    /// </summary>
    internal ValueTask AnnouncedToPeerAsync(long? attachment = null) => ChangeAsync(async () =>
    {
        RequireAttachment(attachment ?? map.Attachment);
        await WriteAsync(record.WithCopy(record.PeerNode, record.Current) with
        {
            PeerSyncPoint = record.SyncPoint, UnchangedSince = default,
        });
        Journal.StoreFor(new(life, record.Current));
    });

    /// <summary>Only the attachment with this number may clear bits, and only until the primary degrades.</summary>
    internal long CurrentAttachment => map.Attachment;

    /// <summary>Clears the bits of grains that are durable on both disks.</summary>
    internal void Copied(long attachment, IEnumerable<BlockRange> ranges) => map.Clear(attachment, ranges);

    /// <summary>Call this when both disks are durably equal and the secondary knows it. False if the primary degraded again.</summary>
    internal ValueTask<bool> TryEndAsync(long attachment) => ChangeAsync(async () =>
    {
        if (attachment != map.Attachment)
        {
            return false;
        }

        await WriteAsync(record with
        {
            Base = default, ServedAlone = false, MayMissWrites = false, HasInterruptedFlush = false, Suspects = [], AtRisk = [],
        });
        await EndMapAsync();
        RolledBack = [];
        return true;
    });

    /// <summary>Ends the map of a degraded primary. No other copy has the new generation, so the next attach copies everything.</summary>
    internal ValueTask StopTrackingAsync() => ChangeAsync(async () =>
    {
        await WriteAsync(record.Begin(newGeneration()) with { Base = default, Attached = false, AtRisk = [], FurtherPeers = [] });
        Absent.KeepOnly(_ => false);
        await EndTrackingAsync();
    });

    /// <summary>Returns false if the mark cannot be stored. The write must not start then.</summary>
    internal bool TryMark(BlockRange range) => map.TryMark(range);

    internal ValueTask SyncMarksAsync() => map.SyncAsync();

    /// <summary>Stores the primary's announcement on the secondary.</summary>
    /// <exception cref="ReplicationException">This copy has changed since its report.</exception>
    internal ValueTask AcceptAnnouncementAsync(LineageAnnouncement announcement) => ChangeAsync(async () =>
    {
        // The announcement has its own connection, so it can reach a copy that was rebuilt, restored or rebooted since its report.
        if (announcement.Reported is { } reported && reported != new ReportedState(life, record.Writes))
        {
            throw new ReplicationException(
                ReplicationFault.WrongState, "this copy has changed since the primary read its lineage. The attach must be repeated");
        }

        LineageRecord next = record.Begin(announcement.IsEqual ? announcement.To : announcement.From).WithHistoryOf(announcement) with
        {
            ForcedTerm = Math.Min(announcement.ForcedTerm, announcement.Term.Value),
            Term = announcement.Term.Value,
            Target = announcement.IsEqual ? default : announcement.To,
            HadContent = record.HadContent || record is { Current.IsNone: false, Target.IsNone: true },
            BeforeResync = announcement.IsEqual ? []
                : record.Target.IsNone ? [record.Current, .. record.History.Take(LineageRecord.MaxHistory)]
                : record.BeforeResync,
            SyncPointBeforeResync = record.CompleteAt,
            Base = default,
            Attached = false,
            ServedAlone = false,
            MayMissWrites = false,
            Losses = announcement.Losses,
            Guests = announcement.Guests,
            Suspects = [],
            AtRisk = [],
            PeerNode = announcement.PrimaryNode,
            FurtherPeers = [],
            SyncPoint = announcement.SyncPoint,
            PeerSyncPoint = announcement.SyncPoint,
            UnchangedSince = default,
            Life = life,
            HasNewLife = false,
            HasRebooted = false,
            HasInterruptedFlush = false,
            HasPendingRepair = false,
            NeedsVerify = false,
            IsRolledBack = false,
        };
        await WriteAsync(next, LineageRules.CheckAnnounced);
        await EndTrackingAsync();
    });

    /// <summary>Called on the secondary when a resync has ended and its disk is flushed.</summary>
    internal ValueTask CompleteResyncAsync() => ChangeAsync(async () =>
    {
        if (!record.Target.IsNone)
        {
            // After an unannounced resync, the primary continues to write without tracking.
            await WriteAsync(record.Begin(record.Current.IsNone ? default : record.Target) with { Target = default, BeforeResync = [] });
        }
    });

    /// <summary>Marks ranges that a failover reverts to older content. The former primary's map does not have them.</summary>
    internal ValueTask RollBackAsync(IEnumerable<BlockRange> ranges) => ChangeAsync(async () =>
    {
        if (record.Current.IsNone)
        {
            // No map can be kept without a generation. The older content still ends an unannounced resync.
            await (record.Target.IsNone ? ValueTask.CompletedTask : WriteAsync(record with { Target = default }));
            return;
        }

        RolledBack = [.. ranges];
        foreach (BlockRange range in RolledBack)
        {
            map.Mark(range);
        }

        await map.SyncAsync();

        // An interrupted resync has announced generations whose writes the older content lacks.
        LineageRecord older = record is { Target.IsNone: false, BeforeResync: [{ IsNone: false }, ..] }
            ? record with { History = record.BeforeResync }
            : record;
        await WriteAsync(older.Begin(newGeneration()) with { Base = record.MapStart, Target = default });
    });

    private LineageAnnouncement Announcement(string node, LineageReport? peer, GenerationId from, bool isEqual) =>
        new(new(record.Term), from, record.Current, isEqual, node)
        {
            ForcedTerm = record.ForcedTerm,
            SyncPoint = record.SyncPoint, History = record.History, Copies = record.Copies, Losses = record.Losses, Guests = record.Guests,
            Reported = peer is null ? null : new(peer.Record.Life, peer.Record.Writes),
        };

    /// <summary>QEMU as primary sends no sync points, so the list would only grow.</summary>
    private IReadOnlyList<int> RecentExtents() => Record.SyncPoint > 0 ? Recent.Extents() : [];

    private void SetExtents(DirtyBitmap into, IEnumerable<int> extents)
    {
        foreach (BlockRange range in Journal.Narrow(extents))
        {
            into.Set(range);
        }
    }

    private ValueTask MarkDoubtfulAsync(IEnumerable<BlockRange> ranges, IEnumerable<int> extents)
    {
        foreach (BlockRange range in ranges)
        {
            map.Mark(range);
        }

        MarkExtents(extents);
        return map.SyncAsync();
    }

    private void MarkExtents(IEnumerable<int> extents)
    {
        foreach (BlockRange range in Journal.Narrow(extents))
        {
            map.Mark(range);
        }
    }

    private ValueTask WriteAsync(LineageRecord next, Action<LineageRecord, LineageRecord>? check = null) =>
        WriteUncountedAsync(next with { Writes = record.Writes + 1, Recorded = recorded }, check);

    /// <summary>Keeps <see cref="LineageRecord.Writes"/>, so that this change does not invalidate a report.</summary>
    private async ValueTask WriteUncountedAsync(LineageRecord next, Action<LineageRecord, LineageRecord>? check = null)
    {
        (check ?? LineageRules.Check)(record, next);
        await store.WriteAsync(next);
        Volatile.Write(ref record, next);
    }

    private async ValueTask EndTrackingAsync()
    {
        Recent.Clear();
        closed = null;
        await EndMapAsync();
        await Activity.ClearAsync();
        Journal.Clear();
    }

    private async ValueTask EndMapAsync()
    {
        Invariant.Assert(!IsTracking, "the end of a map is stored before its marks are erased");
        formerPrimary = Absent.IsEmpty ? null : formerPrimary;
        if (map.Dirty.CountSet > 0)
        {
            await map.EraseAsync();
        }
    }

    private async ValueTask ChangeAsync(Func<ValueTask> change) => await ChangeAsync(async () =>
    {
        await change();
        return true;
    });

    private async ValueTask<T> ChangeAsync<T>(Func<ValueTask<T>> change)
    {
        using Scope locked = await mutex.LockAsync();
        try
        {
            return await change();
        }
        catch (InvariantException bug)
        {
            Bugs.Set(bug);
            throw;
        }
    }
}

internal enum AttachPlan
{
    /// <summary>The record says InSync and stays so, also during a recopy. A generation begins, but no dirty map.</summary>
    Rejoin,

    /// <summary>Both are known to be equal. A generation begins.</summary>
    Equal,

    Bitmap,

    Full,

    /// <summary>A copy to a further peer. The partner stays in sync, and no generation or map begins.</summary>
    Further,
}
