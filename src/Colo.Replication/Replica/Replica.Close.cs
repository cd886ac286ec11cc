using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

public sealed partial class Replica
{
    /// <summary>The share of the drain time that a shutdown waits for a slow secondary. Closing the files needs the rest.</summary>
    private const double PeerShareOfDrain = 0.75;

    public Task ReleaseAsync(long term, CancellationToken token) => SerialAsync(
        async () =>
        {
            RequireTerm(term, mayRaise: true);
            await CloseLockedAsync("released", Drain, takesCheckpoint: true);
            if (metadata.Known is not null)
            {
                await metadata.UpdateAsync(known => known with { Released = true, HighestTerm = Math.Max(known.HighestTerm, term) });
            }

            replaced = null;
            ClearFault();
        },
        token);

    public Task DeleteAsync(DeleteRequest request, CancellationToken token) => SerialAsync(
        async () =>
        {
            bool isReadable = await IsReadableAsync(request.VolumeDeleted);

            // A released primary is not reported. If the record is lost too, the caller cannot know its term.
            if (!request.VolumeDeleted || metadata.Known is not { Released: true })
            {
                RequireTerm(request.Volume.Term, mayRaise: true);
            }

            if (!isReadable && !request.VolumeDeleted)
            {
                // The term and the record are unknown. The call may be outdated, and this may be the only good copy.
                await SetAsideAsync("its state cannot be read, and the volume is not deleted", isForGood: true);
                return;
            }

            if (metadata.Known is { } known)
            {
                VolumeRecord? record = await DeletionCheck.RequireAsync(
                    request, RecordsOf(known.Spec), metadata, primary, environment.NodeName, token);
                RefuseIf(
                    record is not null && request.Unreported && IsOpen,
                    "not deleted: the replica has opened since its last report, and was not compared");

                // The control plane cannot see the snapshots of a released copy in its report. It lists and removes them first.
                // The snapshots of a copy that is set aside are lost to the volume too.
                RefuseIf(
                    record is not null && !record.ReplicatesTo(environment.NodeName) && HoldsSnapshots,
                    "not deleted until the current copies have its snapshots");

                // The volume still exists. If the record names this node, the old copy may be needed until the rebuild is complete.
                // Without its lineage, nothing shows that a former primary has no writes of its own.
                bool hasOwnWrites = request.SetAside
                    || (lineage?.Record.ServedAlone ?? (files.HasDisk && known is { Spec.Role: Role.Primary, Released: false }));
                bool hasSavedBlocks = record is not null && await HasOwnSavedBlocksAsync(request);
                string? reason = record is null ? null
                    : hasSavedBlocks ? "it may be the only copy with blocks that a verify has saved"
                    : record.ReplicatesTo(environment.NodeName) ? Fault ?? "a new copy takes its place"
                    : hasOwnWrites ? "it may be the only copy with some acknowledged writes"
                    : Fault ?? (lineage is null && files.HasDisk ? "it is closed, so its content was not compared" : null);
                if (reason is not null)
                {
                    // Only the disk is set aside, and its complete content may be in the buffers.
                    await (fault is null && secondary is { } role ? UndoResyncAsync(role) : Task.CompletedTask);
                    if (lineage is { Record.Target.IsNone: false })
                    {
                        reason += ". Its disk is inconsistent, because a resync was interrupted";
                    }

                    await SetAsideAsync(reason, isForGood: hasOwnWrites || hasSavedBlocks);
                    return;
                }
            }

            await CloseLockedAsync("deleted", TimeSpan.Zero);
            DeleteFiles();
            ClearFault();
            log.Deleted(uid);
        },
        token);

    public async Task CloseAsync(string why, TimeSpan drain)
    {
        await SerialAsync(async () =>
        {
            primary?.Replica.BeginShutdown(drain * PeerShareOfDrain);
            await (secondary?.AnnounceStopAsync() ?? Task.CompletedTask);
            await CloseLockedAsync(why, drain, takesCheckpoint: Spec is { Settings.AllowsExtraCheckpoint: true });
        });
        await background;
    }

    /// <summary>Closes the open role. The state is marked as clean only if the role drained and flushed.</summary>
    private async Task CloseLockedAsync(string why, TimeSpan drain, bool takesCheckpoint = false)
    {
        Volatile.Write(ref closingSince, environment.Time.GetTimestamp());
        await CloseSnapshotsAsync();
        PrimaryRole? closed = primary;
        bool? clean = closed is not null ? await closed.CloseAsync(drain, takesCheckpoint)
            : secondary is { } target ? await target.CloseAsync(drain)
            : null;

        // Only a primary has settled its activity log. That of a former primary says where it differs, until a new primary has read it.
        if (clean == true && closed is not null)
        {
            clean = await TryClearActivityLogAsync();
        }

        lostWrites |= LostFlush is not null;
        hasUnreportedLoss = closed?.Replica.HasUnreportedLoss ?? hasUnreportedLoss;
        bool mayMissWrites = CopyCondition.Of(lineage?.Record, lostWrites || closed is { HasAllContent: false }).MayBeIncomplete;
        long? sequence = secondary?.Replica.CheckpointSequence;
        CheckpointAge? age = secondary?.CheckpointAge;
        closedJournal = secondary is null || lostWrites ? null : lineage?.Close();
        PeerSpec? partner = closed?.WithPartner(metadata.Current).Spec.Peer;
        (primary, secondary) = (null, null);
        await CloseLineageAsync();
        if (clean is { } isClean && metadata.Known is { } known)
        {
            try
            {
                await metadata.UpdateAsync(s =>
                    (isClean ? files.Closed(s) : s with { Clean = false, Generation = lostWrites ? environment.NewLife() : s.Generation })
                    with
                    {
                        IsFlushed = closed is not null && !mayMissWrites && !s.Promoting,
                        MayMissWrites = mayMissWrites,
                        CheckpointSequence = sequence ?? s.CheckpointSequence,
                        CheckpointAge = age,
                        Spec = s.Spec with { Peer = partner ?? s.Spec.Peer },
                    });
            }
            catch (StateFileException e)
            {
                // The replica is closed anyway. The next open finds either this state or an unclean one.
                log.CloseNotStored(uid, e.Message);
            }

            log.Closed(uid, known.Spec.Term, why);
        }
    }

    private async Task<bool> TryClearActivityLogAsync()
    {
        try
        {
            await lineage!.CloseCleanAsync();
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>Call this after closing the role, which writes to the lineage.</summary>
    private async Task CloseLineageAsync()
    {
        if (lineageFiles is not { } store)
        {
            return;
        }

        (lineageFiles, lineage) = (null, null);
        await store.DisposeAsync();
    }

    /// <summary>False if there is a disk whose state file is missing or damaged.</summary>
    /// <param name="ignoresIoError">Otherwise an I/O error is thrown. It may pass, and the copy may be the only good one.</param>
    private async Task<bool> IsReadableAsync(bool ignoresIoError)
    {
        try
        {
            return (await metadata.GetOrLoadAsync()) is not null || !files.HasDisk;
        }
        catch (Exception e) when (e is VolumeFaultException { Kind: VolumeFaultKind.Damaged } || (e is IOException && ignoresIoError))
        {
            return false;
        }
    }

    /// <summary>After a failure, the control plane repeats the deletion, or reopens the copy if it needs it again.</summary>
    private static async Task UndoResyncAsync(SecondaryRole role)
    {
        try
        {
            await role.RestoreOlderContentAsync();
        }
        catch (Exception) when (role.UndoFailure is { } failure)
        {
            role.SelfCheck.Note(failure);
            throw;
        }
    }

    /// <summary>The copy expires only if its lineage shows that it has no writes of its own.</summary>
    private async Task SetAsideAsync(string reason, bool isForGood = false)
    {
        await CloseLockedAsync("set aside", TimeSpan.Zero);
        string kept = files.SetAside(isForGood || (files.HasDisk && await files.TryReadLineageAsync() is not { ServedAlone: false }));
        metadata.Forget();
        ClearFault();
        log.SetAside(uid, reason, kept);
    }

    private void DeleteFiles()
    {
        Invariant.Assert(!IsOpen, "a replica is closed before its files are deleted");
        replaced = null;
        files.Delete();
        metadata.Forget();
    }
}
