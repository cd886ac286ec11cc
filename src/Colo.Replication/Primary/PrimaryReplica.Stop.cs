namespace Colo.Replication;

// An orderly stop of both nodes leaves the record InSync. See RECOVERY.md, "Both nodes stop".
public sealed partial class PrimaryReplica
{
    /// <summary>The nodes of a site stop within this time. A growth, a revert or a replacement may have to wait for its end.</summary>
    private static readonly TimeSpan MaxLeaveDeferral = TimeSpan.FromMinutes(2);

    private readonly TaskCompletionSource shutdownBegun = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool isDeferring;
    private volatile bool isDeferringLeave;

    /// <summary>The other copy was stopped in order, and stays InSync because no request has come since. The next one is served.</summary>
    public bool DefersStale => isDeferring && serve.State == ServeState.Suspended && !serve.Demanded.IsCompleted;

    /// <summary>A guest or consumer is connected. It must not depend on the arbiter later, which may stop with the other node.</summary>
    public Func<bool> IsInUse { get; set; } = () => false;

    /// <summary>An automatic failover returns to the last checkpoint.</summary>
    public bool RecoversCheckpoint { get; set; }

    /// <summary>Like <see cref="DefersStale"/>, while another peer stays attached.</summary>
    private bool DefersLeave => isDeferringLeave && serve.State == ServeState.Replicating && !serve.Demanded.IsCompleted;

    private bool MayDeferStale => IsRecordedInSync && !IsDiskBehind && !disk.Condition.MayBeIncomplete;

    /// <summary>The link has ended, and one of its two agents is stopping.</summary>
    private bool IsOrderlyLoss(PeerReplica? secondary) =>
        secondary is { IsComplete: true, Link: var link }
        && (link.HasPeerStopped || (timeouts.IsHandingOver && link.Lost.IsCompleted))
        && MayDeferStale
        && (!RecoversCheckpoint || (peers.All.Length == 1 && secondary.CheckpointedChanges == secondary.Changes));

    private void NoteUse()
    {
        if (!options.IsOnOneMachine)
        {
            serve.Demand();
        }
    }

    /// <summary>
    /// Waits until something needs this primary to go on without the leaving peers. An absence ends with this process, so a site that
    /// stops node by node would otherwise have to compare a whole disk.
    /// </summary>
    private async Task DeferLeaveAsync(PeerReplica kept)
    {
        isDeferringLeave = true;
        try
        {
            // From here on, each request and call completes Demanded.
            serve.HoldReadsWhile(() => peers.Leaving is not null);
            if (IsInUse())
            {
                NoteUse();
            }

            bool isNeeded = peers.All.Any(peer => peer.IsAwaited) || peers.Beside(kept).Any(peer => peer.Guests != Lineage.Guests);
            await (isNeeded ? Task.CompletedTask : await Task.WhenAny(serve.Demanded, Task.Delay(MaxLeaveDeferral, time, kept.Stopped)));
        }
        finally
        {
            isDeferringLeave = false;
        }
    }

    /// <summary>
    /// Waits until something needs this primary to serve alone. It acknowledges and reads nothing meanwhile, so the wait is as safe as a
    /// slow arbiter. A primary whose own agent stops never records Stale. Its guests repeat their requests after the restart.
    /// </summary>
    /// <returns>False if the primary has ended instead.</returns>
    private async Task<bool> DeferStaleAsync()
    {
        serve.HoldReads();
        await Takeover.PollRecordUntilAsync(FlushFileAsync());
        while (!serve.IsOver && MayDeferStale && !serve.Demanded.IsCompleted && !shutdownBegun.Task.IsCompleted)
        {
            if (IsInUse())
            {
                NoteUse();
            }

            Task due = Task.Delay(ReplicatingPollInterval, time, tasks.Closing);
            if (await Task.WhenAny(due, serve.Demanded, shutdownBegun.Task) == due)
            {
                await due;
                await PollRecordAsync();
            }
        }

        isDeferring = false;
        if (timeouts.IsHandingOver && MayDeferStale)
        {
            serve.TryChange([ServeState.Suspended], ServeState.Closed, "both agents are stopped");
        }

        return !serve.IsOver;
    }
}
