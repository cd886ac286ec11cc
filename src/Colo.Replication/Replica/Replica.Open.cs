using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class Replica
{
    /// <summary>This former primary takes over again, and has not been opened under its new term yet.</summary>
    private bool takesOver;

    /// <summary>After a failover, the new primary needs the journal that this copy had as a secondary of the former one.</summary>
    private ClosedJournal? closedJournal;

    private async Task OpenAsync(string how, int reopens = 0)
    {
        Invariant.Assert(!IsOpen, "a replica has one role at a time");
        replaced = null;
        await CloseSnapshotsAsync();
        await CreateDiskIfNewAsync();
        bool hadFailedFlush = files.HasFailedFlush;
        await files.CheckBeforeOpenAsync(metadata, log);
        if (files.HasFailedFlush && !hadFailedFlush)
        {
            // The check has received an error that no guest has seen.
            hasUnreportedLoss = true;
        }

        StoredReplica before = metadata.Current;
        bool isLossUnreported = hasUnreportedLoss ?? (before.HasUnreportedLoss || files.HasFailedFlush);
        string boot = files.CacheLife(before);
        bool lostCache = before is { Clean: false, IsFlushed: false } && before.BootId != boot;
        if (lostCache)
        {
            log.LostCache(uid, before.Spec.Term);
        }

        bool isFlushed = !lostWrites && !lostCache && !before.Promoting
            && (before.Clean || before.IsFlushed || (files.HasFlushedFormerWrites && !files.HasInterruptedFlush));
        await metadata.UpdateAsync(s => s with
        {
            Clean = false,
            IsFlushed = isFlushed,
            BootId = boot,
            HasRebooted = s.HasRebooted || (before.BootId.Length > 0 && before.BootId != boot),
            HasLostMap = s.HasLostMap || files.HasLostMap,
            HasUnreportedLoss = isLossUnreported,
            Generation = lostWrites || lostCache ? environment.NewLife() : s.Generation,
        });
        (lostWrites, hasUnreportedLoss) = (false, null);
        try
        {
            await OpenRoleAsync(before, reopens);
        }
        catch (Exception e) when (isFlushed && FaultMapping.IsExpected(e))
        {
            await RestoreClosedStateAsync(before);
            throw;
        }

        takesOver = false;
        log.Opened(uid, before.Spec.Term, before.Spec.Role, how);
    }

    /// <summary>A failed open has accepted no write. If it counted as a crash, a copy that has really lost writes could win.</summary>
    private async Task RestoreClosedStateAsync(StoredReplica before)
    {
        // The life changes if a user has accepted the disk meanwhile.
        if (metadata.Current.Generation == before.Generation)
        {
            await metadata.TryUpdateAsync(
                s => before.Clean && files.Closed(s) is { Clean: true } closed ? closed : s with { IsFlushed = true });
        }
    }

    private async Task OpenRoleAsync(StoredReplica before, int reopens)
    {
        await GrowFilesAsync();
        ReplicaLineage opened = await OpenLineageAsync();
        ReplicaParts parts = new(environment, metadata, files, opened, () => LostFlush);
        await (metadata.Current.HasRebooted ? opened.NoteRebootAsync() : ValueTask.CompletedTask);
        if (before.IsMixture)
        {
            await opened.ResetAsync();
            await metadata.UpdateAsync(s => s with { IsMixture = false, LineageWrites = opened.Record.Writes });
        }

        await (files.HasInterruptedFlush ? opened.NoteInterruptedFlushAsync() : ValueTask.CompletedTask);

        // From here on, a crash of the agent may leave writes on one copy only. A crash of the node may lose acknowledged writes.
        await metadata.UpdateAsync(s => s with { IsFlushed = false, HasRebooted = false });
        if (before.Spec.Role == Role.Secondary)
        {
            await opened.CheckLifeAsync();
            opened.Continue(closedJournal);
            secondary = await SecondaryRole.OpenAsync(parts, OnStale);
            ReopenOnCrash(secondary.Replica.Tasks);
        }
        else
        {
            PrimaryStorage storage = before.Promoting
                ? await SecondaryRole.ResumePromotionAsync(parts)
                : PrimaryStorage.Disk(await files.OpenLayeredAsync(metadata, environment));
            if (takesOver && !before.Promoting)
            {
                // A former primary. It has no checkpoint to go back to.
                await environment.PromotedAsync(before.Spec with { RecoveryPoint = RecoveryPoint.LatestWrite }, storage.Device);
            }

            primary = await OpenPrimaryAsync(
                storage, opened, new(MayHaveInFlight: !before.Clean, WaitForSecondary: !before.Promoting, reopens));
        }
    }

    /// <summary>Like <see cref="OpenAsync"/>, but a failure, also of <paramref name="first"/>, becomes the replica's fault.</summary>
    private async Task OpenOrFaultAsync(string how, Func<Task>? first = null)
    {
        try
        {
            await (first?.Invoke() ?? Task.CompletedTask);
            await OpenAsync(how);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            SetFault(CopyFault.Of(e));
            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>Reopens a primary that has lost writes and then its secondary, or has missed a growth.</summary>
    private async Task ReopenAsync()
    {
        (int reopens, long sizeBytes) = (primary!.Replica.Reopening.Count + 1, primary.Replica.Reopening.SizeBytes);
        await CloseLockedAsync("it may lack writes that the secondary has", TimeSpan.Zero);
        await StoreSizeAsync(sizeBytes);
        await OpenAsync("to recover writes from the secondary", reopens: reopens);
    }

    private async Task CreateDiskIfNewAsync()
    {
        if (metadata.Current is { DiskCreated: false } known)
        {
            string identity = files.CreateDisk(known.Spec.SizeBytes);
            await metadata.UpdateAsync(s => s with { DiskCreated = true, DiskIdentity = identity });
        }
    }

    /// <summary>Erases the generation if the lineage may not describe this disk, for example after a user has accepted it.</summary>
    private async Task<ReplicaLineage> OpenLineageAsync()
    {
        await CloseLineageAsync();
        StoredReplica known = metadata.Current;
        IReplicaLineageFiles store = await files.OpenLineageAsync(known.Spec.SizeBytes, known.HasLostMap);
        try
        {
            string? oldCopy = known.LineageWrites is { } writes ? await store.FindOldCopyAsync(writes) : null;
            if (oldCopy is not null)
            {
                await files.RequireAcceptedAsync($"{oldCopy}: an old copy was restored, perhaps of the disk as well", metadata, log);
                known = metadata.Current;
            }

            ReplicaLineage opened =
                await ReplicaLineage.OpenAsync(store, known.Spec.SizeBytes, known.Generation, environment.NewGeneration);
            if (store.DamagedSectors > 0)
            {
                log.MapDamaged(uid, store.DamagedSectors);
            }

            bool isJustAccepted = known is { IsAcceptedByUser: true, LineageWrites: null };

            // Without the map, only the life shows that this lineage belongs to this disk.
            bool hasLostMarks =
                known.HasLostMap && !(known.Spec.IsCompleteSecondary(opened.Record) && opened.Record.Life == known.Generation);
            if (oldCopy is not null || (opened.Record.Writes > 0 && (hasLostMarks || known.LineageWrites is null)))
            {
                // A disk that a resync left inconsistent must not pass for a complete one of unknown age.
                await (opened.Record.Target.IsNone || isJustAccepted ? opened.ForgetAsync() : opened.ResetAsync());
                await store.FlushRollbackGuardAsync();
            }

            await (isJustAccepted ? opened.NoteAcceptedAsync() : ValueTask.CompletedTask);

            // The former process may have died before it synced its last write. Count only what a power loss cannot undo.
            await (opened.Record.Writes > known.LineageWrites ? store.WriteAsync(opened.Record) : ValueTask.CompletedTask);

            // The stored state of an early release may keep the consent after a primary has overwritten the accepted disk.
            bool isOverwritten = known.Spec.Role == Role.Secondary && !opened.Record.Current.IsNone;
            await metadata.UpdateAsync(s => s with
            {
                LineageWrites = opened.Record.Writes, HasLostMap = false, IsAcceptedByUser = s.IsAcceptedByUser && !isOverwritten,
            });
            (lineageFiles, lineage) = (store, opened);
            return opened;
        }
        catch
        {
            await store.DisposeAsync();
            throw;
        }
    }

    private async Task<PrimaryRole> OpenPrimaryAsync(PrimaryStorage storage, ReplicaLineage from, PrimaryStart start)
    {
        try
        {
            await FenceFormerGuestsAsync(from);
            Invariant.Assert(metadata.Current.Spec.Role == Role.Primary, "a promotion is stored before the primary serves");
            PrimaryRole role = await PrimaryRole.OpenAsync(environment, metadata, files, storage, from, start, OnPrimaryEnded);
            from.Bugs.OnBug(role.Replica.Tasks.Fail);
            storage.File.Bugs.OnBug(role.Replica.Tasks.Fail);
            ReopenOnCrash(role.Replica.Tasks);
            return role;
        }
        catch
        {
            await storage.DisposeAsync();
            throw;
        }
    }
}
