using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// These members run without the gate.
public sealed partial class Replica
{
    /// <summary>An open needs a dozen syncs in a row on a disk that may be busy. After this time the disk counts as hung.</summary>
    private static readonly TimeSpan OpenTimeout = TimeSpan.FromSeconds(30);
    private const long NotOpening = long.MinValue;

    private long openingSince = NotOpening;
    private long closingSince;

    public VolumeStatus Status()
    {
        VolumeStatus status = new()
        {
            Uid = uid, Node = environment.NodeName, Pool = pool, DiskPath = files.Disk, Fault = Fault ?? "", Endpoints = new(),
            HighestTerm = promotion?.Term ?? 0,
        };
        if (metadata.Known is { } known)
        {
            known.Spec.Fill(status);
            status.Generation = known.Generation;
            primary?.Fill(status);
            secondary?.Fill(status);
            (status.FillState, status.FillRound, status.FillRevert) = (known.Fill, known.FillRound, known.FillRevert ?? "");
            DescribeSnapshots(known, status);
            status.Checksums = (primary?.Disk ?? secondary?.Disk)?.Checksums?.Report();
            status.RecordId = known.RecordId;
            status.CheckpointFailoverTerm = known.CheckpointFailoverTerm;
            status.ForcedTerm = known.ForcedTerm;

            // A token is a revision. A secondary in sync does not read the record, so it may know only that one.
            status.RevokedBelow = lineage?.Record.Guests.RevokedBelow ?? 0;
            status.RecordRevision = Math.Max(Math.Max(status.RecordRevision, known.RecordRevision), status.RevokedBelow);
            status.HighestTerm = Math.Max(status.HighestTerm, known.HighestTerm);
        }

        CopyCondition condition = CopyCondition.Of(lineage?.Record, DiskFlushFailure != BlockStatus.Ok, FaultFor(status));
        if (condition.Fault is { } found)
        {
            Describe(found, status);
        }
        else if (replaced is { } reason)
        {
            (status.State, status.Fault) = (ReplicaState.Fenced, reason);
        }
        else if (status is { Role: Role.Primary, State: ReplicaState.Faulted, Fault: "" })
        {
            // A healthy primary is closing for a switchover or a growth. A failover could discard its writes.
            status.Opening = environment.Time.GetElapsedTime(Volatile.Read(ref closingSince)) < OpenTimeout;
            status.DiskHung = !status.Opening;
        }

        if (status.State is ReplicaState.Fenced or ReplicaState.WaitingArbiter)
        {
            // A former primary takes over again only if it is the better copy.
            (status.MayMissWrites, status.InterruptedFlush) = (MayMissWrites, lineage is { Record.HasInterruptedFlush: true });
        }
        else if (status.State == ReplicaState.Faulted)
        {
            // Only a known loss counts. A copy that could not be opened may have every write, so the other copy must wait for it.
            status.MayMissWrites |= condition.MayBeIncomplete;
        }

        DescribeContent(status);
        NoteRejection(status, condition);
        return status.WithShortTexts();
    }

    public VolumeCounters? Counters() => primary?.Counters ?? secondary?.Counters;

    public ReplicaError? GetError(long term)
    {
        RequireTerm(term);
        return primary?.Error ?? secondary?.Error;
    }

    /// <summary>Describes a failed flush, or null. Earlier writes may be lost, so every flush fails until the files are reopened.</summary>
    private CopyFault? LostFlush =>
        DiskFlushFailure is not BlockStatus.Ok and var disk ? new($"{files.Disk}: a flush failed ({disk}). The disk must be reopened")
        : lineageFiles?.FlushFailure is { } map and not BlockStatus.Ok
            ? new($"{files.State}: a flush of lineage.map failed ({map}). The replica must be reopened")
        : null;

    private BlockStatus DiskFlushFailure => primary?.FlushFailure ?? secondary?.Disk.FlushFailure ?? BlockStatus.Ok;

    /// <summary>Only a primary reports a lost flush. A secondary reopens its files by itself.</summary>
    private CopyFault? FaultFor(VolumeStatus status) =>
        fault ?? Crash
        ?? (primary is not null && status.Fault.Length == 0 ? LostFlush : null)
        ?? secondary?.SelfCheck.Fault
        ?? (replaced is null ? primary?.FailoverReason : null);

    private void Describe(CopyFault found, VolumeStatus status)
    {
        (status.State, status.Fault) = (ReplicaState.Faulted, found.Message);
        long since = Volatile.Read(ref openingSince);
        status.Opening = since != NotOpening && environment.Time.GetElapsedTime(since) < OpenTimeout;
        status.DiskHung = found.Kind == CopyFaultKind.DiskHung || (since != NotOpening && !status.Opening);
        status.InterruptedFlush |= found.Kind == CopyFaultKind.InterruptedFlush;
        status.Rebooted = found.Kind == CopyFaultKind.Unconfirmed;
        if (found.Kind == CopyFaultKind.NoCheckpoint)
        {
            status.HoldsCheckpoint = false;
        }
    }

    /// <summary>The roles find some faults and recover from them by themselves. A user learns of both from the status.</summary>
    private void NoteRejection(VolumeStatus status, CopyCondition condition)
    {
        if (condition.Loss == LossLevel.Older)
        {
            files.NoteRejection(true);
        }
        else if (status.State == ReplicaState.Degraded || status is { State: ReplicaState.Running, Connected: true })
        {
            files.NoteRejection(false);
        }
    }

    private void DescribeContent(VolumeStatus status)
    {
        if (status is { Role: Role.Secondary, Connected: true, State: not ReplicaState.Syncing } || lineage?.Record is not { } record)
        {
            return;
        }

        // During a resync, the history already describes the future content. Stored lineages of early releases lack the former one.
        IReadOnlyList<GenerationId> generations =
            record.Target.IsNone ? [record.UnchangedSince.IsNone ? record.Current : record.UnchangedSince, .. record.History]
            : !status.HoldsOlder ? [GenerationId.None]
            : record.BeforeResync.Count > 0 ? record.BeforeResync
            : [record.Current];
        status.Content = generations[0].IsNone ? "" : generations[0].ToString();
        status.AnnouncedContent = record.UnchangedSince.IsNone ? "" : record.Current.ToString();
        status.FormerContents.AddRange(generations.Skip(1).Select(id => id.ToString()));
        status.ContentSyncPoint = status.Connected || status.Content.Length == 0 ? 0 : record.CompleteAt;
        status.FormerPeers.AddRange(record.Copies.Where(copy => !status.Connected || !record.PeerNodes.Contains(copy.Node))
            .Select(copy =>
                new FormerPeer { Node = copy.Node, SyncPoint = record.SyncPointWith(copy.Node), Content = copy.Content.ToString() })
            .Where(peer => peer.SyncPoint > 0));
    }
}
