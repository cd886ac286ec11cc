using Colo.Contracts;
using Microsoft.Extensions.Logging;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

/// <summary>The rules for a secondary VM that need the record. See ../../README.md, "A secondary VM that follows".</summary>
internal sealed class Followers(SecondaryRole role, ReplicaParts parts)
{
    /// <summary>How long one call to promote waits for the VM. The caller cannot act on the volume meanwhile.</summary>
    private static readonly TimeSpan FollowerWait = TimeSpan.FromSeconds(1);

    /// <summary>A VM takes over within a second or two. After this time the volume is served without it.</summary>
    private static readonly TimeSpan FollowerTimeout = TimeSpan.FromSeconds(30);

    /// <summary>A follower can read the writes of a new consumer for this long. Each check reads the record.</summary>
    private static readonly TimeSpan ConsumerCheckInterval = TimeSpan.FromSeconds(10);

    private const string UsedByPod = "a pod uses the volume";

    private readonly ILogger log = parts.Environment.Logs.CreateLogger<Followers>();

    private string Node => parts.Environment.NodeName;

    private TimeProvider Time => parts.Environment.Time;

    public async Task<string?> RefusalAsync(long fencingToken, CancellationToken token)
    {
        // The read also updates the stored state of the fill.
        VolumeRecord? record = await role.TryReadRecordAsync(token);
        return parts.Metadata.Known is { Fill: FillState.Pending } ? "the volume is not filled yet"
            : role.Replica.FollowRefusal(fencingToken)
                ?? (!role.IsConnected ? "the primary is not connected to this secondary"
                    : record is null ? "the record cannot be read"
                    : record.Consumers.Count > 0 ? UsedByPod
                    : null);
    }

    public async Task<Follower> FollowAsync(long fencingToken, CancellationToken token)
    {
        if (await RefusalAsync(fencingToken, token) is { } refusal)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal);
        }

        try
        {
            Follower added = await role.Replica.FollowAsync(fencingToken, TriggerRefusalAsync);
            _ = LogAsync(added);
            _ = role.Replica.Tasks.ReportBugAsync(WatchConsumersAsync(added));
            return added;
        }
        catch (ReplicationException e)
        {
            throw FaultMapping.ToFault(e);
        }
    }

    /// <summary>A mark without a failover would stay, and a much later failover would then go back to this checkpoint.</summary>
    public async Task TakeOverAsync(Follower follower, CancellationToken token)
    {
        if (follower.State == FollowerState.Following)
        {
            if (await role.TryReadRecordAsync(token) is not { } record || !AllowsTakeover(record))
            {
                throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record does not name {Node} yet");
            }

            follower.TakeOver();
        }
    }

    /// <summary>Called before the promotion reads the record, so that the timeout also ends if the record is unavailable.</summary>
    public void EndIfLate()
    {
        if (role.Replica.Follower is { } follower
            && Time.GetElapsedTime(follower.AwaitedSince ??= Time.GetTimestamp()) >= FollowerTimeout)
        {
            follower.Leave($"it has not taken over within {FollowerTimeout.TotalSeconds} s");
        }
    }

    /// <summary>Returns the follower if it has taken over, and null if there is none or it has ended.</summary>
    /// <exception cref="VolumeFaultException">It has not decided yet, or the record cannot be changed. The caller retries.</exception>
    public async Task<Follower?> AwaitAsync(VolumeRecord record)
    {
        if (role.Replica.Follower is not { } follower)
        {
            return null;
        }

        if (!AllowsTakeover(record))
        {
            follower.End("the failover is forced or goes back to a checkpoint, or a pod uses the volume");
        }

        await WaitAsync(follower.Decided, FollowerWait);
        RefuseIf(
            follower.State == FollowerState.Following,
            $"the promotion waits for the secondary VM with fencing token {follower.Token} to take over");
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

    /// <summary>
    /// A primary acknowledges a write without this copy only after it has recorded Stale. If it is still connected then, the checkpoint is
    /// wrong, but the record no longer lets this copy take over.
    /// </summary>
    private async Task<string?> TriggerRefusalAsync() =>
        role.IsConnected ? null
        : await role.TryReadRecordAsync(CancellationToken.None) is not { } record ? "the primary is gone, and the record cannot be read"
        : AllowsTakeover(record)
            || (record.Term == role.Term.Value && record.IsInSync(Node)) ? null
        : "the primary is gone, and this copy may lack its writes";

    /// <summary>True after a failover or switchover to this node that discards no write. A pod must never lose writes to a VM.</summary>
    private bool AllowsTakeover(VolumeRecord record) =>
        record.Primary == Node && record.Term == role.Term.Value + 1 && record.RollbackTerm <= role.Term.Value
        && record.Consumers.Count == 0;

    /// <summary>This copy needs every write durably before the other one is ruled out. A crash may still end the follower.</summary>
    private async Task SecureCopyAsync(Follower follower)
    {
        try
        {
            await role.SecureAsync(RecoveryPoint.LastCheckpoint);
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
            VolumeRecord stale = record.WithoutCandidates();
            if (record.SecondaryState == SecondaryState.InSync
                && !(await parts.Records.TryReplaceAsync(record, stale, CancellationToken.None)).Done)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, "the record has changed");
            }
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the record is unavailable: {e.Message}", e);
        }
    }

    private async Task WaitAsync(Task task, TimeSpan limit) =>
        await task.WaitAsync(limit, Time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>Runs beside the triggers, because both VMs stand still during a trigger.</summary>
    private async Task WatchConsumersAsync(Follower follower)
    {
        while (follower.State == FollowerState.Following)
        {
            await WaitAsync(follower.Decided, ConsumerCheckInterval);
            if (follower.State == FollowerState.Following
                && await role.TryReadRecordAsync(CancellationToken.None) is { Consumers.Count: > 0 })
            {
                follower.Leave(UsedByPod);
            }
        }
    }

    private async Task LogAsync(Follower follower)
    {
        log.Following(role.Uid, follower.Token);
        if (await follower.Outcome is { } reason)
        {
            log.FollowerEnded(role.Uid, follower.Token, reason);
        }
    }
}
