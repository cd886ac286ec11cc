using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

public sealed partial class SecondaryRole
{
    /// <summary>Shorter than the 5 seconds that the control plane allows for the deletion of a leftover.</summary>
    private static readonly TimeSpan RestoreWait = TimeSpan.FromSeconds(3);

    internal bool IsWithinTakeoverTimeout => environment.Time.GetElapsedTime(parts.OpenedAt) < environment.Limits.TakeoverTimeout;

    /// <summary>The call may have been delayed for any time, while the primary went on writing.</summary>
    internal void RequireRecentCheckpoint(RecoveryTarget target)
    {
        if (target is { Point: RecoveryPoint.LastCheckpoint, MaxUncheckpointedSeconds: > 0 and var limit }
            && CheckpointAge is { Seconds: var age } && age > limit)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"the last checkpoint now lacks the writes of {age} s. This call allows {limit} s");
        }
    }

    internal Task CheckBuffersAsync(RecoveryPoint point) =>
        point == RecoveryPoint.LastCheckpoint ? replica.CheckBuffersAsync() : Task.CompletedTask;

    /// <summary>The former primary may have forwarded writes since the check. They must be durable before this copy serves.</summary>
    internal async Task SecureAsync(RecoveryPoint point)
    {
        await DisconnectPrimaryAsync();
        await parts.Files.RequireFlushedAsync(disk.FlushAsync(), environment, parts.LostFlush, CancellationToken.None);
        await CheckBuffersAsync(point);
    }

    /// <summary>Returns when the former primary's last request has ended.</summary>
    private async Task DisconnectPrimaryAsync()
    {
        await closing.CancelAsync();
        await watching;
        await StopServingAsync();
    }

    /// <summary>Returns the disk for the new primary. This object must not be used afterwards.</summary>
    public async Task<PrimaryStorage> PromoteAsync(Term newTerm, RecoveryPoint recoveryPoint)
    {
        await FaultMapping.MapAsync(() => replica.StopAsync(newTerm, failover: true, recoveryPoint));
        await CompletePromotionAsync(parts, replica);
        return PrimaryStorage.Promoted(disk, replica, async () => await secondaryVmDisk.CloseAsync(TimeSpan.Zero));
    }

    /// <summary>Undoes an interrupted resync, if the buffers hold the content from before it. That ends replication.</summary>
    /// <exception cref="VolumeFaultException">The content is still being written back. That continues, also after a restart.</exception>
    internal async Task RestoreOlderContentAsync()
    {
        if (replica.HoldsOlder && !parts.Lineage.Record.Target.IsNone)
        {
            hasBegunUndo = true;
            await DisconnectPrimaryAsync();
            await FaultMapping.MapAsync(
                () => replica.StopAsync(new(metadata.Current.HighestTerm), failover: true, RecoveryPoint.LastCheckpoint));
        }

        Task restored = replica.CommitCompletion;
        if (!restored.IsCompleted && await Task.WhenAny(restored, Task.Delay(RestoreWait, environment.Time)) != restored)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, "its content from before the resync is being restored. Try again");
        }

        if (replica.Tasks.Crash is { } crash)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, crash.Message);
        }
    }

    /// <summary>Continues a promotion that a restart interrupted. Fails if the disk may be inconsistent.</summary>
    internal static async Task<PrimaryStorage> ResumePromotionAsync(ReplicaParts parts)
    {
        ReplicaSpec spec = parts.Spec;
        IBufferStore epochs = parts.Files.Buffers(spec);
        EpochPhase phase = epochs.Read().Phase;
        bool latest = spec.RecoveryPoint == RecoveryPoint.LatestWrite;
        LayeredDisk disk = await parts.Files.OpenLayeredAsync(parts.Metadata, parts.Environment);
        try
        {
            switch (phase)
            {
                case EpochPhase.Done:
                case EpochPhase.None or EpochPhase.Replicating when latest:

                // The copy was started for a resync that never began.
                case EpochPhase.Filling or EpochPhase.FillingOverOlder
                    when latest && parts.Lineage.Record is { Current.IsNone: false, Target.IsNone: true }:
                    await StorePromotedAsync(parts.Metadata);
                    epochs.Clear();
                    await parts.Environment.PromotedAsync(spec, disk);
                    return PrimaryStorage.Disk(disk);
                case EpochPhase.Filling:
                    throw new VolumeFaultException(VolumeFaultKind.Damaged, "promoted during a resync: the disk is inconsistent");
                case EpochPhase.None:
                    throw new VolumeFaultException(
                        VolumeFaultKind.Damaged,
                        "the buffer of an unfinished failover was lost in a reboot: the disk is inconsistent. "
                        + "To serve it anyway, write the volume's UID into the file accept-disk");
                default:
                    return await ResumeAsync(parts, disk);
            }
        }
        catch
        {
            await disk.DisposeAsync();
            throw;
        }
    }

    private static async Task<PrimaryStorage> ResumeAsync(ReplicaParts parts, LayeredDisk disk)
    {
        ReplicaSpec spec = parts.Spec;
        ReplicaObserver observer = new(parts.Environment.Logs.CreateLogger<SecondaryReplica>(), spec.Uid, spec.Term);
        SecondaryReplica replica = await OpenReplicaAsync(parts, disk, observer);
        try
        {
            if (replica.State == ReplicationState.None)
            {
                throw new VolumeFaultException(
                    VolumeFaultKind.Damaged, "promoted during a resync, and the older content is lost: the disk is inconsistent");
            }

            if (replica.State == ReplicationState.Running)
            {
                await replica.StopAsync(new(spec.Term), failover: true, spec.RecoveryPoint);
            }

            await CompletePromotionAsync(parts, replica);
            return PrimaryStorage.Promoted(disk, replica, () => ValueTask.CompletedTask);
        }
        catch
        {
            await replica.DisposeAsync();
            throw;
        }
    }

    /// <summary>A commit that is still running stores its own end.</summary>
    private static async Task CompletePromotionAsync(ReplicaParts parts, SecondaryReplica replica)
    {
        await parts.Environment.PromotedAsync(parts.Spec, replica.PromotedDisk);
        if (replica.State == ReplicationState.Done)
        {
            await StorePromotedAsync(parts.Metadata);
        }
    }

    /// <summary>From here on a restart needs only the disk.</summary>
    private static Task StorePromotedAsync(ReplicaMetadata metadata) => metadata.UpdateAsync(known => known with { Promoting = false });
}
