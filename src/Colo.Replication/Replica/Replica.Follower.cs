using Colo.Contracts;

namespace Colo.Replication;

// The rules for a secondary VM that need the record. The public members run without the gate, because a promotion holds it while it waits
// for the VM. See ../README.md, "A secondary VM that follows".
public sealed partial class Replica
{
    /// <summary>How long one call to promote waits for the VM. The caller cannot act on the volume meanwhile.</summary>
    private static readonly TimeSpan FollowerWait = TimeSpan.FromSeconds(1);

    /// <summary>A VM takes over within a second or two. After this time the volume is served without it.</summary>
    private static readonly TimeSpan FollowerTimeout = TimeSpan.FromSeconds(30);

    /// <summary>Half of what the NBD server allows for a handshake.</summary>
    private static readonly TimeSpan TakeoverWait = TimeSpan.FromSeconds(5);

    /// <summary>A follower can read the writes of a new consumer for this long. Each check reads the record.</summary>
    private static readonly TimeSpan ConsumerCheckInterval = TimeSpan.FromSeconds(10);

    private const string UsedByPod = "a pod uses the volume";

    /// <summary>The last follower whose promotion has begun. Its secondary role may be gone.</summary>
    private volatile Follower? promotedFollower;

    /// <summary>The VM with this fencing token, while it follows or waits for its promotion. Otherwise null.</summary>
    public Follower? FollowerOf(long fencingToken) =>
        (secondary?.Replica.Follower ?? promotedFollower) is { Outcome.IsCompleted: false } found && found.Token == fencingToken
            ? found
            : null;

    /// <summary>Returns why the VM with this fencing token cannot follow now, or null.</summary>
    public async Task<string?> FollowRefusalAsync(long fencingToken, CancellationToken token)
    {
        if (secondary is not { } role)
        {
            return $"the replica on {environment.NodeName} is not an open secondary";
        }

        // The read also updates the stored state of the fill.
        VolumeRecord? record = await role.TryReadRecordAsync(token);
        return metadata.Known is { Fill: FillState.Pending } ? "the volume is not filled yet"
            : role.Replica.FollowRefusal(fencingToken)
                ?? (!role.IsConnected ? "the primary is not connected to this secondary"
                    : record is null ? "the record cannot be read"
                    : record.Consumers.Count > 0 ? UsedByPod
                    : null);
    }

    /// <summary>Makes the VM with this fencing token the follower of the secondary, and takes the first checkpoint.</summary>
    /// <exception cref="VolumeFaultException">The VM is refused, or the checkpoint failed.</exception>
    public async Task<Follower> FollowAsync(long fencingToken, CancellationToken token)
    {
        string? refusal = await FollowRefusalAsync(fencingToken, token);
        if (refusal is not null || secondary is not { } role)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal ?? "the secondary was closed");
        }

        try
        {
            Follower added = await role.Replica.FollowAsync(fencingToken, () => TriggerRefusalAsync(role));
            _ = LogAsync(added);
            _ = role.Replica.Tasks.ReportBugAsync(WatchConsumersAsync(added, role));
            return added;
        }
        catch (ReplicationException e)
        {
            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>Notes that the follower has left COLO and continues. Returns when the disk is promoted for it. May be repeated.</summary>
    /// <exception cref="VolumeFaultException">Unavailable: retry. Precondition: this VM can never take over.</exception>
    public async Task TakeOverAsync(long fencingToken, CancellationToken token)
    {
        if (FollowerOf(fencingToken) is not { } follower)
        {
            // Only a promotion for this VM raises the token to its own.
            long used = (IsOpen ? lineage : null)?.Record.Guests.Token
                ?? throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the replica on {environment.NodeName} is not open");
            if (used != fencingToken)
            {
                throw new VolumeFaultException(
                    VolumeFaultKind.Precondition, $"the VM with fencing token {fencingToken} does not follow, and did not take over");
            }

            return;
        }

        // A mark without a failover would stay, and a much later failover would then go back to this checkpoint.
        if (follower.State == FollowerState.Following && secondary is { } role)
        {
            if (await role.TryReadRecordAsync(token) is not { } record || !AllowsTakeover(record, role.Term.Value))
            {
                throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record does not name {environment.NodeName} yet");
            }

            follower.TakeOver();
        }

        await WaitAsync(follower.Outcome, TakeoverWait, token);
        if (!follower.Outcome.IsCompleted)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, "the disk is not promoted yet");
        }

        await TakeOverAsync(fencingToken, token);
    }

    /// <summary>
    /// A primary acknowledges a write without this copy only after it has recorded Stale. If it is still connected then, the checkpoint is
    /// wrong, but the record no longer lets this copy take over.
    /// </summary>
    private async Task<string?> TriggerRefusalAsync(SecondaryRole role) =>
        role.IsConnected ? null
        : await role.TryReadRecordAsync(CancellationToken.None) is not { } record ? "the primary is gone, and the record cannot be read"
        : AllowsTakeover(record, role.Term.Value)
            || (record.Term == role.Term.Value && record.Secondary == environment.NodeName
                && record.SecondaryState == SecondaryState.InSync) ? null
        : "the primary is gone, and this copy may lack its writes";

    /// <summary>True after a failover or switchover to this node that discards no write. A pod must never lose writes to a VM.</summary>
    private bool AllowsTakeover(VolumeRecord record, long followedTerm) =>
        record.Primary == environment.NodeName && record.Term == followedTerm + 1 && record.RollbackTerm <= followedTerm
        && record.Consumers.Count == 0;

    /// <summary>Called before the promotion reads the record, so that the timeout also ends if the record is unavailable.</summary>
    private void EndFollowerIfLate()
    {
        if (secondary!.Replica.Follower is { } follower
            && environment.Time.GetElapsedTime(follower.AwaitedSince ??= environment.Time.GetTimestamp()) >= FollowerTimeout)
        {
            follower.Leave($"it has not taken over within {FollowerTimeout.TotalSeconds} s");
        }
    }

    /// <summary>Returns the follower if it has taken over, and null if there is none or it has ended.</summary>
    /// <exception cref="VolumeFaultException">It has not decided yet, or the record cannot be changed. The caller retries.</exception>
    private async Task<Follower?> AwaitFollowerAsync(VolumeRecord record)
    {
        if (secondary!.Replica.Follower is not { } follower)
        {
            return null;
        }

        if (!AllowsTakeover(record, secondary.Term.Value))
        {
            follower.End("the failover is forced or goes back to a checkpoint, or a pod uses the volume");
        }

        await WaitAsync(follower.Decided, FollowerWait, CancellationToken.None);
        if (follower.State == FollowerState.Following)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"the promotion waits for the secondary VM with fencing token {follower.Token} to take over");
        }

        if (follower.State == FollowerState.TakenOver)
        {
            await SecureCopyAsync(follower);
        }

        if (follower.State == FollowerState.TakenOver)
        {
            await RecordFormerStaleAsync(record);
        }

        return follower.State == FollowerState.TakenOver ? follower : null;
    }

    /// <summary>This copy needs every write durably before the other one is ruled out. A crash may still end the follower.</summary>
    private async Task SecureCopyAsync(Follower follower)
    {
        try
        {
            await secondary!.DisconnectPrimaryAsync();
            await RequireFlushedAsync(CancellationToken.None);
            await CheckBuffersAsync(RecoveryPoint.LastCheckpoint);
        }
        catch (VolumeFaultException e) when (e.Kind != VolumeFaultKind.Unavailable)
        {
            // The promotion flushes again, and reports the fault. After a timeout the caller retries, because the VM may have other disks.
            follower.End(e.Message);
        }
    }

    /// <summary>The former primary has writes that the VM never made. It must not take over again.</summary>
    private async Task RecordFormerStaleAsync(VolumeRecord record)
    {
        try
        {
            VolumeRecord stale = record with { SecondaryState = SecondaryState.Stale };
            if (record.SecondaryState == SecondaryState.InSync
                && !(await RecordsOf(metadata.Current.Spec).TryReplaceAsync(record, stale, CancellationToken.None)).Done)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, "the record has changed");
            }
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record is unavailable: {e.Message}", e);
        }
    }

    /// <summary>
    /// Runs before a primary serves. The disk has gone back to the follower's checkpoint, so every older connection must fail: by its
    /// token, or else by its ticket.
    /// </summary>
    private async Task FenceFormerGuestsAsync(ReplicaLineage own)
    {
        if (metadata.Current is { FollowerToken: > 0 and var fencingToken, Spec.Term: var term })
        {
            await own.AddGuestsAsync(new(new(Node: "", new(term, Number: 0, fencingToken)), OfOtherNode: null, fencingToken));
            await metadata.UpdateAsync(known => known with { FollowerToken = 0 });
        }
    }

    private async Task WaitAsync(Task task, TimeSpan limit, CancellationToken token) =>
        await task.WaitAsync(limit, environment.Time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>Runs beside the triggers, because both VMs stand still during a trigger.</summary>
    private async Task WatchConsumersAsync(Follower follower, SecondaryRole role)
    {
        while (follower.State == FollowerState.Following)
        {
            await WaitAsync(follower.Decided, ConsumerCheckInterval, CancellationToken.None);
            if (follower.State == FollowerState.Following
                && await role.TryReadRecordAsync(CancellationToken.None) is { Consumers.Count: > 0 })
            {
                follower.Leave(UsedByPod);
            }
        }
    }

    private async Task LogAsync(Follower follower)
    {
        log.Following(uid, follower.Token);
        if (await follower.Outcome is { } reason)
        {
            log.FollowerEnded(uid, follower.Token, reason);
        }
    }
}
