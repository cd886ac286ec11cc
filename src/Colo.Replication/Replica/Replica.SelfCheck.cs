namespace Colo.Replication;

// A secondary in sync writes only to its open disk. A promotion also needs its other files, so they are checked in advance.
// A primary needs them to continue without its secondary, and after a restart.
public sealed partial class Replica
{
    /// <summary>A check needs a few syncs in a row on a disk that may be busy. After this time a file counts as hung.</summary>
    private static readonly TimeSpan SelfCheckTimeout = TimeSpan.FromSeconds(30);
    private const long NotChecking = long.MinValue;

    private long checkingSince = NotChecking;
    private volatile CopyFault? selfCheckFailure;
    private int isFlushingBuffers;
    private int isCheckingPrimary;

    /// <summary>Why the open secondary could not be promoted, or null. The control plane then reopens or rebuilds it.</summary>
    private CopyFault? SelfCheckFault =>
        secondary is null ? null
        : Volatile.Read(ref checkingSince) is not NotChecking and var since && environment.Time.GetElapsedTime(since) >= SelfCheckTimeout
            ? new(
                $"it could not take over: its files have not answered for {SelfCheckTimeout.TotalSeconds} s",
                selfCheckFailure?.Kind ?? CopyFaultKind.DiskHung)
        : selfCheckFailure;

    /// <summary>
    /// Rewrites every file that a promotion writes, which also repairs a damaged one. A failure becomes the fault in the status. A
    /// primary or an incomplete secondary only checks that its disk is still in the pool.
    /// </summary>
    /// <param name="rewrites">If false, a healthy secondary stores only the age of a checkpoint that it would fail over to.</param>
    public async Task SelfCheckAsync(bool rewrites = true)
    {
        await CheckPrimaryInPlaceAsync();
        await CheckSecondaryAsync(rewrites || selfCheckFailure is not null);

        // Large buffers take long to flush. So this runs without the gate and the timeout, and one flush at a time.
        if (secondary is { IsComplete: true } role && Interlocked.Exchange(ref isFlushingBuffers, 1) == 0)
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

    /// <summary>Runs without the gate, so that a hung pool delays no call.</summary>
    private async Task CheckPrimaryInPlaceAsync()
    {
        if (primary is not { } role || metadata.Known is not { } known || Interlocked.Exchange(ref isCheckingPrimary, 1) == 1)
        {
            return;
        }

        try
        {
            await files.RequireInPlaceAsync(known);
            role.Misplaced = null;
        }
        catch (VolumeFaultException e)
        {
            if (role.Misplaced is null && role == primary)
            {
                log.PrimaryMisplaced(uid, e.Message);
            }

            role.Misplaced = CopyFault.Of(e);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            // An I/O error proves nothing. The probe of the pool reports one that lasts.
        }
        finally
        {
            Volatile.Write(ref isCheckingPrimary, 0);
        }
    }

    /// <summary>Skipped while another call is running.</summary>
    private async Task CheckSecondaryAsync(bool rewrites)
    {
        if (secondary is null || !await gate.WaitAsync(TimeSpan.Zero))
        {
            return;
        }

        Volatile.Write(ref checkingSince, environment.Time.GetTimestamp());
        try
        {
            if (secondary is not { } role)
            {
                return;
            }

            // This comes first, so that nothing is written to another file system.
            await files.RequireInPlaceAsync(metadata.Current);
            if (role.IsComplete)
            {
                role.ObservePrimary();
                if (rewrites || metadata.Current.Spec.RecoveryPoint == Contracts.RecoveryPoint.LastCheckpoint)
                {
                    await metadata.UpdateAsync(known => known with { CheckpointAge = role.CheckpointAge }, always: rewrites);
                }

                if (rewrites)
                {
                    await lineage!.RewriteAsync();
                    await role.Replica.RewriteEpochAsync();
                }
            }

            NoteSelfCheck(role.IsComplete ? LostFlush?.Message : role.UndoFailure);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            NoteSelfCheck(e.Message);
        }
        finally
        {
            Volatile.Write(ref checkingSince, NotChecking);
            gate.Release();
        }
    }

    private void NoteSelfCheck(string? failure)
    {
        CopyFault? before = selfCheckFailure;
        selfCheckFailure = failure is null ? null : new($"it could not take over: {failure}");
        if (selfCheckFailure is { } reason && before is null)
        {
            log.Faulted(uid, reason.Message);
        }
    }
}
