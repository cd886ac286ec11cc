using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>A secondary in sync writes only to its open disk. A promotion also needs its other files, so they are checked here.</summary>
internal sealed class SecondarySelfCheck(SecondaryRole role, ReplicaParts parts)
{
    /// <summary>A check needs a few syncs in a row on a disk that may be busy. After this time a file counts as hung.</summary>
    private static readonly TimeSpan HungAfter = TimeSpan.FromSeconds(30);
    private const long NotChecking = long.MinValue;

    private long checkingSince = NotChecking;
    private volatile CopyFault? failure;
    private int isFlushingBuffers;

    public bool HasFailed => failure is not null;

    /// <summary>Why the secondary could not be promoted, or null. The control plane then reopens or rebuilds it.</summary>
    public CopyFault? Fault =>
        Volatile.Read(ref checkingSince) is not NotChecking and var since && parts.Environment.Time.GetElapsedTime(since) >= HungAfter
            ? new(
                $"it could not take over: its files have not answered for {HungAfter.TotalSeconds} s",
                failure?.Kind ?? CopyFaultKind.DiskHung)
            : failure;

    /// <summary>The caller holds the replica's gate.</summary>
    public async Task RunAsync(bool rewrites)
    {
        rewrites |= HasFailed;
        Volatile.Write(ref checkingSince, parts.Environment.Time.GetTimestamp());
        try
        {
            // This comes first, so that nothing is written to another file system.
            await parts.Files.RequireInPlaceAsync(parts.Metadata.Current);
            if (role.IsComplete)
            {
                role.ObservePrimary();
                if (rewrites || parts.Spec.RecoveryPoint == Contracts.RecoveryPoint.LastCheckpoint)
                {
                    await parts.Metadata.UpdateAsync(known => known with { CheckpointAge = role.CheckpointAge }, always: rewrites);
                }

                if (rewrites)
                {
                    await parts.Lineage.RewriteAsync();
                    await role.Replica.RewriteEpochAsync();
                }
            }

            Note(role.IsComplete ? parts.LostFlush()?.Message
                : role.Disk.Checksums is { HasRefusedMark: true } ? "its resync needs its checksums, whose file has failed"
                : role.UndoFailure);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            Note(e.Message);
        }
        finally
        {
            Volatile.Write(ref checkingSince, NotChecking);
        }
    }

    /// <summary>Large buffers take long to flush. So this runs without the gate and the timeout, and one flush at a time.</summary>
    public async Task FlushBuffersAsync()
    {
        if (role.IsComplete && Interlocked.Exchange(ref isFlushingBuffers, 1) == 0)
        {
            try
            {
                await role.Replica.FlushBuffersAsync();
            }
            finally
            {
                Volatile.Write(ref isFlushingBuffers, 0);
            }
        }
    }

    public void Note(string? reason)
    {
        CopyFault? before = failure;
        failure = reason is null ? null : new($"it could not take over: {reason}");
        if (failure is { } found && before is null)
        {
            parts.Environment.Logs.CreateLogger<SecondaryRole>().Faulted(role.Uid, found.Message);
        }
    }
}
