using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

public sealed partial class Replica
{
    private volatile string? openRefusal;

    public async Task<bool> PrepareAsync(ReplicaSpec spec, CreatePolicy policy, CancellationToken token)
    {
        if (policy == CreatePolicy.AsStored)
        {
            await SerialAsync(() => OpenAsStoredAsync(spec.Term, token), token);
            return false;
        }

        if (spec.Peer is not null && spec.Term == Spec?.Term)
        {
            // Before the gate, because the disk or the record may hang.
            primary?.Replica.Takeover.NoteSecondaryAnswers();
        }

        bool created = false;
        await SerialAsync(
            async () =>
            {
                try
                {
                    await PrepareOnceAsync();
                }
                catch (VolumeFaultException e)
                    when (e.Kind == VolumeFaultKind.Damaged && policy == CreatePolicy.Unspecified && spec.Role == Role.Secondary)
                {
                    if (!await MayReplaceAsync(spec, token))
                    {
                        throw;
                    }

                    await SetAsideAsync(e.Message);
                    await PrepareOnceAsync();
                }
                catch (VolumeFaultException e) when (e.Kind == VolumeFaultKind.Unavailable && spec.Term > Spec?.Term)
                {
                    // This node cannot read the record. Its guest must be disconnected anyway, so that it looks for the new primary.
                    primary?.Replica.Fence($"this node received a call of term {spec.Term}");
                    throw;
                }
            },
            token);
        return created;

        async Task PrepareOnceAsync()
        {
            RequireOpenable();
            _ = await metadata.GetOrLoadAsync();
            RequireTerm(spec.Term, mayRaise: true);
            GuardedRecordStore records = RecordsOf(spec);
            VolumeRecord? record = await RecordCheck.RequireAsync(records, spec, environment.NodeName, token);
            RecordCheck.RequireSecondary(record, spec.Role == Role.Primary ? spec.Peer : null);

            // A late call must not create the secondary that a change to one copy has deleted.
            bool mustExist = record is { RecordId.Length: > 0, Initialized: true }
                && (spec.Role == Role.Primary || record.Secondary.Length == 0);

            // The caller may not know the size of an existing replica. Only the record changes it.
            long sizeBytes = Math.Max(WantedBytes(record), metadata.Known is null ? spec.SizeBytes : 0);
            created = await PrepareLockedAsync(spec with { SizeBytes = sizeBytes }, mustExist ? CreatePolicy.MustExist : policy, record);
            await records.StoreRevisionAsync(record);
            int version = spec.Settings.Replicas > 2 ? StoredReplica.CurrentVersion : StoredReplica.TwoCopiesVersion;
            await metadata.UpdateAsync(s => s with { Version = version });
        }
    }

    /// <summary>Opens the replica after a restart of the agent. A failure is not thrown. It becomes the replica's fault.</summary>
    /// <param name="refusal">If not null, the replica reports this fault, and is not opened until the agent restarts.</param>
    public Task AdoptAsync(string? refusal = null) => SerialAsync(() => AdoptLockedAsync(refusal));

    private async Task<bool> PrepareLockedAsync(ReplicaSpec spec, CreatePolicy policy, VolumeRecord? record)
    {
        if (metadata.Known is not { } known)
        {
            if (policy == CreatePolicy.MustExist)
            {
                throw NoReplica();
            }

            await CreateAsync(spec, record is { AwaitsFill: true } ? FillState.Pending : record?.Fill?.State ?? default);
            return true;
        }

        RequireSame(known.Spec, spec, policy);
        bool sameTerm = known.Spec.Term == spec.Term;
        if (sameTerm && IsOpen && LostFlush is null && !HasFailedSelfCheck && spec.SizeBytes == known.Spec.SizeBytes)
        {
            // A repeated call. The peer's address or a setting may have changed.
            // A single copy forgets its former peer, for which the rebuild of a lost record would wait.
            bool isSingle = spec.Settings.Replicas == 1 && record is { Secondary.Length: 0 }
                && primary is { Replica.ServeState: ServeState.Degraded };
            await metadata.UpdateAsync(s => s with { Spec = isSingle ? MergeSpec(s, spec) with { Peer = null } : MergeSpec(s, spec) });
            primary?.Apply(spec);
            secondary?.Apply(spec);
            return false;
        }

        if (!sameTerm && spec.Role == Role.Primary && known.Spec.Role == Role.Secondary)
        {
            await OpenForPromotionAsync();
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"volume {uid} is a secondary here: Stop with failover promotes it");
        }

        // In a newer term another node serves the guest. Requests that wait here for a hung disk must not delay it.
        await CloseLockedAsync($"prepared as {spec.Role} under term {spec.Term}", sameTerm ? Drain : environment.Limits.PeerTimeout);
        ClearFault();
        takesOver |= !sameTerm && spec.Role == Role.Primary;
        await OpenOrFaultAsync("prepared", () => StoreSpecAsync(spec, sameTerm));
        return false;
    }

    /// <summary>Creates and opens a new replica. After a failure its files are deleted, unless the record already refers to them.</summary>
    private async Task CreateAsync(ReplicaSpec spec, FillState fill)
    {
        if (files.HasDisk)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Damaged,
                $"{files.Disk} exists without {files.State} and is not overwritten. Move it away, or restore both files");
        }

        try
        {
            files.Create();
            await metadata.BeginAsync(new()
            {
                Version = StoredReplica.TwoCopiesVersion,
                Spec = spec,
                HighestTerm = spec.Term,
                Generation = environment.NewLife(),
                Clean = true,
                Fill = fill,
            });
            await OpenAsync("created");
        }
        catch (Exception e) when (FaultMapping.IsExpected(e) || e is InvariantException)
        {
            // No guest was served, so the caller may retry.
            await CloseLockedAsync("creation failed", TimeSpan.Zero);
            if (metadata.Known is { MayHoldData: true })
            {
                // The record may already be marked as initialized, which forbids a new disk. The next call opens this empty one.
                SetFault(CopyFault.Of(e));
            }
            else
            {
                DeleteFiles();
            }

            throw FaultMapping.ToFault(e);
        }
    }

    private void RequireSame(ReplicaSpec known, ReplicaSpec wanted, CreatePolicy policy)
    {
        string? difference =
            policy == CreatePolicy.MustBeNew ? "a replica exists"
            : (known.Namespace, known.Name) != (wanted.Namespace, wanted.Name)
                ? $"uid {uid} is {known.Namespace}/{known.Name}, not {wanted.Namespace}/{wanted.Name}"
            : null;
        if (difference is not null)
        {
            throw new VolumeFaultException(VolumeFaultKind.AlreadyExists, $"volume {uid}: {difference}");
        }

        RefuseIf(
            known.Term == wanted.Term && known.Role != wanted.Role,
            $"volume {uid} is {known.Role} in term {known.Term}: another role needs a higher term");
    }

    /// <summary>
    /// Only a promotion makes a secondary the primary, because it checks the disk and the buffers. The control plane promotes a replica
    /// once it sees it open. This one may still be closed, if its pool was mounted late.
    /// </summary>
    private async Task OpenForPromotionAsync()
    {
        ClearFault();
        if (!IsOpen)
        {
            await OpenOrFaultAsync("to be promoted");
        }
    }

    private async Task StoreSpecAsync(ReplicaSpec spec, bool sameTerm)
    {
        if (metadata.Current.DiskCreated && !files.HasDisk)
        {
            // If the whole directory is gone, the writes below would fail like a passing fault, and the copy would not be rebuilt.
            throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{files.Disk} does not exist");
        }

        await StoreSizeAsync(spec.SizeBytes);
        if (sameTerm)
        {
            // A promotion that lost its checkpoint before the commit began has not changed the disk. So LatestWrite is still possible.
            StoredReplica known = metadata.Current;
            bool mayChoose = known.NeedsBuffers && files.Buffers(known.Spec).Read().Phase == EpochPhase.Viewless;
            ReplicaSpec merged = MergeSpec(known, spec);
            merged = mayChoose ? merged with { RecoveryPoint = spec.RecoveryPoint } : merged;
            long followerToken = merged.RecoveryPoint == RecoveryPoint.LatestWrite && mayChoose ? 0 : known.FollowerToken;
            await metadata.UpdateAsync(s => s with { Spec = merged, Released = false, FollowerToken = followerToken });
            return;
        }

        bool continuesPromotion = metadata.Current.NeedsBuffers && spec.Role == Role.Primary;
        if (!continuesPromotion)
        {
            // The buffers of an older term are useless. The next resync brings the disk up to date.
            files.Buffers(metadata.Current.Spec).Clear();
        }

        await metadata.UpdateAsync(s => s with
        {
            Spec = continuesPromotion ? MergeSpec(s, spec) : spec,
            HighestTerm = spec.Term,
            Started = false,
            Stopped = false,
            Promoting = continuesPromotion,
            FollowerToken = spec.Role == Role.Primary ? s.FollowerToken : 0,
            Released = false,
            PeerGeneration = "",
            CheckpointSequence = 0,
            IsMixture = s.IsMixture || (s.NeedsBuffers && !continuesPromotion),
        });
    }

    /// <summary>Keeps the buffer in use, the recovery point of a running promotion, and the peer if the new spec names none.</summary>
    private static ReplicaSpec MergeSpec(StoredReplica known, ReplicaSpec spec) => spec with
    {
        Peer = spec.Peer ?? known.Spec.Peer,
        // The node granted this medium and size. Other settings must wait for a new buffer, which it checks again.
        Buffer = known.Spec.Role == Role.Secondary || known.Promoting ? known.Spec.Buffer : spec.Buffer,
        RecoveryPoint = known.Promoting ? known.Spec.RecoveryPoint : spec.RecoveryPoint,
    };

    /// <summary>True if the record says that this copy is out of date. A copy that is in sync may be needed for a failover.</summary>
    /// <exception cref="VolumeFaultException">The record does not allow this node to be a secondary in that term.</exception>
    private async Task<bool> MayReplaceAsync(ReplicaSpec spec, CancellationToken token) =>
        await RecordCheck.RequireAsync(environment.RecordsOf(spec), spec, environment.NodeName, token) is { } record
        && record.ReplicatesTo(environment.NodeName) && !record.IsInSync(environment.NodeName);

    /// <summary>Opens a replica that was released, or whose pool was mounted late, so that it reports what it holds.</summary>
    /// <param name="begunTerm">A term that has begun according to the control plane, or 1 if it knows none.</param>
    private async Task OpenAsStoredAsync(long begunTerm, CancellationToken token)
    {
        RequireOpenable();
        StoredReplica known = await metadata.GetOrLoadAsync() ?? throw NoReplica();
        if (HasFailedSelfCheck)
        {
            await CloseLockedAsync("its self-check failed", Drain);
        }

        if (IsOpen)
        {
            return;
        }

        if (known is { Released: true, Spec.Role: Role.Primary } && begunTerm > known.Spec.Term)
        {
            // The replica stays closed and reports Fenced. It does not store the term, which comes only from another agent's report.
            replaced = $"it was released for a switchover, and term {begunTerm} has begun";
            return;
        }

        VolumeRecord? record = known.Released ? await RecordCheck.ReadAsync(environment.RecordsOf(known.Spec), token) : null;

        // It would serve under that record, which may be a backup from before the switchover.
        RefuseIf(
            record?.Term == known.Spec.Term && record.Revision >= known.RecordRevision, $"volume {uid} was released here for a switchover");
        ClearFault();
        await OpenOrFaultAsync("found again", () => metadata.UpdateAsync(s => s with { Released = false }));
    }

    private void RequireOpenable()
    {
        if (openRefusal is not null)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, openRefusal);
        }
    }

    private async Task AdoptLockedAsync(string? refusal)
    {
        // The status shows this fault while the disk hangs.
        fault = new($"{files.Disk} has not answered since the agent started");
        Volatile.Write(ref openingSince, environment.Time.GetTimestamp());
        try
        {
            StoredReplica found = await metadata.LoadAsync()
                ?? throw new VolumeFaultException(
                    VolumeFaultKind.Damaged, $"{files.Disk} exists without {files.State}, so its content is unknown");
            openRefusal = refusal;
            RequireOpenable();
            if (!found.Released)
            {
                await OpenAsync("adopted");
            }

            ClearFault();
        }
        catch (Exception e)
        {
            // No failure of one replica may keep the agent from opening the others.
            SetFault(CopyFault.Of(e));
        }

        Volatile.Write(ref openingSince, NotOpening);
    }
}
