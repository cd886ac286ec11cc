using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// What is open of one replica: its primary or its secondary service, or the fault that keeps it out of service. Makes, opens, promotes
/// and closes it, and writes the memory before it acts on it. Its owner decides whether a call is due, and never makes two at a time;
/// the properties may be read at any time.
/// </summary>
/// <param name="environment">Of the node.</param>
/// <param name="uid">Of the volume.</param>
/// <param name="files">Of the replica.</param>
/// <param name="memory">What it remembers.</param>
/// <param name="becameStale">Told, on any thread, that a secondary misses writes; <see cref="BeginAnewAsync"/> is due then.</param>
/// <param name="wasReplaced">Told, on any thread, that another node is primary; <see cref="RetireAsync"/> is due then.</param>
public sealed class OpenReplica(
    IReplicaEnvironment environment,
    string uid,
    IReplicaFiles files,
    ReplicaMetadata memory,
    Action<SecondaryService> becameStale,
    Action<PrimaryService> wasReplaced)
{
    private readonly ILogger log = environment.Logs.CreateLogger<OpenReplica>();
    private volatile PrimaryService? primary;
    private volatile SecondaryService? secondary;
    private volatile string? fault;
    private volatile string? replaced;
    private volatile IReplicaLineageFiles? lineageFiles;
    private ReplicaLineage? lineage;
    private long openedAt;

    /// <summary>A flush failed before the files were closed. The next opening names a new life, so that the primary copies what was not flushed.</summary>
    private bool lostWrites;

    public PrimaryService? Primary => primary;

    public SecondaryService? Secondary => secondary;

    public string? Fault => fault;

    /// <summary>Why this former primary is closed. Null: it is open, or was no primary that another node replaced.</summary>
    public string? Replaced => replaced;

    /// <summary>A flush of its files failed: what was written before may be lost, so that no later one succeeds until they are opened
    /// anew. Null: none did.</summary>
    public string? LostFlush =>
        (primary?.FlushFailure ?? secondary?.FlushFailure) is { } disk and not BlockStatus.Ok ? $"{files.Disk}: a flush failed ({disk}); it has to be opened anew"
        : lineageFiles?.FlushFailure is { } map and not BlockStatus.Ok ? $"{files.State}: a flush of the lineage beside it failed ({map}); it has to be opened anew"
        : null;

    /// <summary>See <see cref="LineageRecord.ServedAlone"/>.</summary>
    public bool ServedAlone => lineage is { Record.ServedAlone: true };

    /// <summary>Names the content of a copy that is not attached, or is being filled, see <see cref="VolumeStatus.Content"/>.</summary>
    public void DescribeContent(VolumeStatus status)
    {
        if ((status.Connected && status.State != ReplicaState.Syncing) || lineage?.Record is not { } record)
        {
            return;
        }

        // While it is filled, the history is already that of the content that it will have.
        bool isFilling = !record.Target.IsNone;
        status.Content = record.Current.IsNone || (isFilling && !status.HoldsOlder) ? "" : record.Current.ToString();
        status.FormerContents.AddRange(isFilling ? [] : record.History.Select(h => h.ToString()));
    }

    public bool IsOpen => primary is not null || secondary is not null;

    /// <summary>See <see cref="VolumeHost.AdoptAsync"/>.</summary>
    public async Task AdoptAsync(string? refusal)
    {
        // For as long as its disk does not answer.
        fault = $"{files.Disk} has not answered since the agent started";
        try
        {
            StoredReplica found = await memory.LoadAsync()
                ?? throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{files.Disk} is there without {files.State}: nobody knows what it holds");
            if (refusal is not null)
            {
                throw new VolumeFaultException(VolumeFaultKind.Damaged, refusal);
            }

            if (!found.Released)
            {
                await OpenAsync("adopted");
            }

            ClearFault();
        }
        catch (Exception e)
        {
            // Whatever it is: one replica's fault must not keep the agent from the others.
            SetFault(e.Message);
        }
    }

    /// <summary>Makes disk and memory of a replica that does not exist yet, and opens it. What fails leaves nothing behind.</summary>
    public async Task CreateAsync(ReplicaSpec spec)
    {
        if (files.HasDisk)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Damaged, $"{files.Disk} exists without {files.State}: a disk is not overwritten; move it away, or restore both");
        }

        try
        {
            files.Create();
            await memory.BeginAsync(new()
            {
                Version = StoredReplica.CurrentVersion,
                Spec = spec,
                HighestTerm = spec.Term,
                Generation = environment.NewLife(),
                Clean = true,
            });
            await OpenAsync("created");
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            // Nothing was served: the same call may be tried again.
            await CloseAsync("creation failed", TimeSpan.Zero);
            if (memory.Known is { MayHoldData: true })
            {
                // The record says so already, and would refuse a new disk. This one is empty and is opened by the next call.
                SetFault(e.Message);
            }
            else
            {
                DeleteFiles();
            }

            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>As <see cref="OpenAsync"/>; what fails is kept as the fault, too.</summary>
    /// <param name="how">For people.</param>
    /// <param name="first">What is to be done before; failing, it is a fault in the same way.</param>
    /// <param name="takesOver">As primary of a new term, with the data that its disk holds.</param>
    public async Task OpenOrFaultAsync(string how, Func<Task>? first = null, bool takesOver = false)
    {
        try
        {
            await (first?.Invoke() ?? Task.CompletedTask);
            await OpenAsync(how, takesOver);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            SetFault(e.Message);
            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>Takes a primary from here on; a secondary that missed writes begins anew before.</summary>
    public async Task StartSecondaryAsync(ResyncMode resync)
    {
        if (await secondary!.MustBeginAnewAsync(resync))
        {
            await BeginAnewAsync();
        }

        await secondary.StartAsync(resync);
        await memory.UpdateAsync(s => s with { Started = true, Stopped = false });
    }

    /// <summary>A secondary that misses writes: empty buffers, not started, to be filled by the next Start.</summary>
    public async Task BeginAnewAsync()
    {
        await CloseAsync("begins anew: it misses writes", TimeSpan.Zero);
        await OpenOrFaultAsync("to be filled anew", async () =>
        {
            files.Buffers(memory.Current.Spec).Clear();
            await memory.UpdateAsync(s => s with { Started = false });
        });
    }

    /// <summary>Why it could not serve as primary now; null: it could. A former primary can: it holds what it acknowledged. That is also true after
    /// it was released for a switchover.</summary>
    public string? PromotionRefusal(RecoveryPoint recoveryPoint, bool acceptDataLoss) =>
        fault ?? LostFlush
        ?? (MayMissWrites && !acceptDataLoss ? PrimaryReplica.MissesWrites
            : IsOpen ? secondary?.PromotionRefusal(recoveryPoint)
            : memory.Known is { NeedsBuffers: true } ? "its failover to the last checkpoint is not complete"
            : replaced is not null || memory.Known is { Released: true, Spec.Role: Role.Primary } ? null
            : "the replica is closed");

    /// <summary>Why it is not the copy that the record calls in sync; null: it is, or a person accepted an older one.</summary>
    public string? OlderCopyRefusal(VolumeRecord record) => 
        lineage is { Record: var own } && !own.Knows(record.Content) && memory.Known is not { IsVouchedFor: true } ? PrimaryReplica.OlderCopy : null;

    private bool MayMissWrites =>
        !IsOpen ? memory.Known is { MayMissWrites: true }
        : lineage is { Record.MayMissWrites: true } && (secondary is null || environment.Time.GetElapsedTime(openedAt) < environment.Limits.TakeoverTimeout);

    /// <summary>Flushes the disk. Linux may not have tried yet to write what the replica holds, so only a flush shows whether it is there.</summary>
    /// <exception cref="VolumeFaultException">The flush failed, or did not end within the time that a close may take for it.</exception>
    public async Task RequireFlushedAsync(CancellationToken token)
    {
        TimeSpan limit = environment.Limits.DrainTimeout;
        ValueTask<BlockStatus> flush = primary?.FlushDiskAsync() ?? secondary?.FlushDiskAsync()

            // A former primary was flushed when it was released.
            ?? new(lostWrites ? BlockStatus.IoError : BlockStatus.Ok);
        BlockStatus status;
        try
        {
            status = await flush.AsTask().WaitAsync(limit, environment.Time, token);
        }
        catch (TimeoutException e)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"{files.Disk}: a flush did not end within {limit.TotalSeconds} s", e);
        }

        if (status != BlockStatus.Ok)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, LostFlush ?? $"{files.Disk}: a flush failed ({status})");
        }
    }

    /// <summary>Makes the open secondary the primary of a higher term, which the arbiter's record must name.</summary>
    /// <param name="term">The new one.</param>
    /// <param name="asked">What is to be served; Unspecified: as it was prepared.</param>
    /// <param name="waitForSecondary">The former primary will be attached in a moment.</param>
    public async Task PromoteAsync(long term, RecoveryPoint asked, bool waitForSecondary)
    {
        StoredReplica before = memory.Current;
        if (term == before.Spec.Term)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"promotion needs a term above {term}, which the arbiter's record must show");
        }

        ReplicaSpec spec = before.Spec with
        {
            Term = term,
            Role = Role.Primary,
            Peer = null,
            PlainExportName = "",
            RecoveryPoint = asked == RecoveryPoint.Unspecified ? before.Spec.RecoveryPoint : asked,
        };
        VolumeRecord? record = await RecordCheck.RequireAsync(
            new SeenRecordStore(environment.RecordsOf(spec), memory), spec, environment.NodeName, CancellationToken.None);
        if ((OlderCopyRefusal(record!) ?? secondary!.PromotionRefusal(spec.RecoveryPoint)) is { } refusal)
        {
            // The record names this copy, and it cannot serve. As a fault that lets the other copy take over again. It stays open, and can still be filled.
            SetFault(refusal);
            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal);
        }

        long start = environment.Time.GetTimestamp();
        await memory.UpdateAsync(s => s with { Spec = spec, HighestTerm = term, Promoting = true, Started = false, Stopped = false });
        try
        {
            PrimaryBase below = await secondary!.PromoteAsync(new(term), spec.RecoveryPoint);
            secondary = null;
            primary = await OpenPrimaryAsync(below, lineage!, mayHaveInFlight: true, waitForSecondary);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            SetFault($"promotion failed: {e.Message}");
            await CloseAsync("promotion failed", TimeSpan.Zero);
            throw new VolumeFaultException(VolumeFaultKind.Failed, $"promotion failed: {e.Message}", e);
        }

        TimeSpan took = environment.Time.GetElapsedTime(start);
        primary.PromotedIn(took);
        log.Promoted(uid, term, spec.RecoveryPoint, took.TotalMilliseconds);
    }

    /// <summary>Closes whichever service is open; the state says Clean only where it drained and flushed.</summary>
    public async Task CloseAsync(string why, TimeSpan drain)
    {
        PrimaryService? closed = primary;
        bool? clean = closed is not null ? await closed.CloseAsync(drain)
            : secondary is { } target ? await target.CloseAsync(drain)
            : null;
        lostWrites |= LostFlush is not null;
        bool mayMissWrites = lostWrites || lineage is { Record.MayMissWrites: true } || closed is { HasAllContent: false };
        (primary, secondary) = (null, null);
        await CloseLineageAsync(clean == true);
        if (clean is { } isClean && memory.Known is { } known)
        {
            try
            {
                await memory.UpdateAsync(s => (isClean ? files.Closed(s) : s with { Clean = false, Generation = lostWrites ? environment.NewLife() : s.Generation })
                    with { MayMissWrites = mayMissWrites });
            }
            catch (StateFileException e)
            {
                // It is closed all the same; the next opening finds one that was not closed in order, or this state after all.
                log.CloseNotNoted(uid, e.Message);
            }

            log.Closed(uid, known.Spec.Term, why);
        }
    }

    /// <summary>Closes a primary that another node has replaced, so that nobody has to stop the agent to unmount its pool. What is known of its content stays
    /// known.</summary>
    public async Task RetireAsync()
    {
        ReplicaLineage? last = lineage;
        replaced = primary!.ServeReason;
        await CloseAsync("another node is primary", TimeSpan.Zero);
        lineage = last;
    }

    /// <summary>Closed before; then its disk, its buffers and its memory go.</summary>
    public void DeleteFiles()
    {
        replaced = null;
        files.Delete();
        memory.Forget();
    }

    /// <summary>Out of service from here on, and why.</summary>
    public void SetFault(string reason)
    {
        fault = reason;
        log.Faulted(uid, reason);
    }

    public void ClearFault() => fault = null;

    public VolumeFaultException NotServing() => new(
        VolumeFaultKind.Precondition,
        fault is not null ? $"volume {uid} is out of service: {fault}"
        : secondary is not null ? $"volume {uid} is a secondary here: this call is for its primary"
        : $"volume {uid} is not open");

    /// <summary>Opens what the memory describes, in its role.</summary>
    private async Task OpenAsync(string how, bool takesOver = false)
    {
        replaced = null;
        await MakeDiskAsync();
        await files.RequireSameDiskAsync(memory, log);
        StoredReplica before = memory.Current;
        string boot = files.CacheLife(before);
        bool lostCache = !before.Clean && before.BootId != boot;
        if (lostCache)
        {
            log.LostCache(uid, before.Spec.Term);
        }

        // A crash from here on may leave writes on one side only; the machine's crash may lose answered ones.
        await memory.UpdateAsync(s => s with
        {
            Clean = false,
            BootId = boot,
            Generation = lostWrites || lostCache ? environment.NewLife() : s.Generation,
        });
        lostWrites = false;
        ReplicaLineage opened = await OpenLineageAsync();
        openedAt = environment.Time.GetTimestamp();
        if (before.IsMixture)
        {
            await opened.ResetAsync();
            await memory.UpdateAsync(s => s with { IsMixture = false, LineageWrites = opened.Record.Writes });
        }

        if (before.Spec.Role == Role.Secondary)
        {
            await opened.CheckLifeAsync();

            secondary = await SecondaryService.OpenAsync(environment, memory, files, opened, becameStale, () => LostFlush is not null);
        }
        else
        {
            PrimaryBase below = before.Promoting
                ? await SecondaryService.ResumePromotionAsync(environment, memory, files, opened)
                : PrimaryBase.Disk(files.OpenDisk(before.Spec));
            if (takesOver && !before.Promoting)
            {
                // A former primary. It has no checkpoint to go back to.
                await environment.PromotedAsync(before.Spec with { RecoveryPoint = RecoveryPoint.LatestWrite }, below.Device);
            }

            primary = await OpenPrimaryAsync(below, opened, mayHaveInFlight: !before.Clean, waitForSecondary: !before.Promoting);
        }

        log.Opened(uid, before.Spec.Term, before.Spec.Role, how);
    }

    /// <summary>An older agent that had the replica in between has noted nothing of its writes: its state file says so by what it lacks.</summary>
    private async Task<ReplicaLineage> OpenLineageAsync()
    {
        await CloseLineageAsync(isClean: false);
        StoredReplica known = memory.Current;
        IReplicaLineageFiles store = await files.OpenLineageAsync(known.Spec.SizeBytes);
        try
        {
            string? oldCopy = known.LineageWrites is { } writes ? await store.FindOldCopyAsync(writes) : null;
            if (oldCopy is not null)
            {
                await files.RequireAcceptedAsync($"{oldCopy}: an old copy was put back, perhaps of the disk as well", memory, log);
                known = memory.Current;
            }

            ReplicaLineage opened = await ReplicaLineage.OpenAsync(store, known.Spec.SizeBytes, known.Generation, environment.NewGeneration);
            if (store.DamagedSectors > 0)
            {
                log.MapDamaged(uid, store.DamagedSectors);
            }

            if (oldCopy is not null || (opened.Record.Writes > 0 && (store.HasLostMap || known.LineageWrites is null)))
            {
                await opened.ForgetAsync();
                await store.WhenWitnessedAsync();
            }

            await memory.UpdateAsync(s => s with { LineageWrites = opened.Record.Writes });
            (lineageFiles, lineage) = (store, opened);
            return opened;
        }
        catch
        {
            await store.DisposeAsync();
            throw;
        }
    }

    /// <summary>After the service that wrote through it.</summary>
    private async Task CloseLineageAsync(bool isClean)
    {
        if (lineageFiles is not { } store)
        {
            return;
        }

        try
        {
            await (isClean ? lineage!.CloseCleanAsync() : ValueTask.CompletedTask);
        }
        catch (IOException)
        {
            // The next process finds the extents hot, and compares them.
        }

        (lineageFiles, lineage) = (null, null);
        await store.DisposeAsync();
    }

    private async Task<PrimaryService> OpenPrimaryAsync(PrimaryBase below, ReplicaLineage from, bool mayHaveInFlight, bool waitForSecondary)
    {
        try
        {
            return await PrimaryService.OpenAsync(environment, memory, files, below, from, mayHaveInFlight, waitForSecondary, wasReplaced);
        }
        catch
        {
            await below.DisposeAsync();
            throw;
        }
    }

    private async Task MakeDiskAsync()
    {
        if (memory.Current is { DiskCreated: false } known)
        {
            string identity = files.CreateDisk(known.Spec.SizeBytes);
            await memory.UpdateAsync(s => s with { DiskCreated = true, DiskIdentity = identity });
        }
    }
}
