using Colo.Blocks;

namespace Colo.Replication;

// The history of the guests is replicated like a write. So every copy that can take over knows which guests were replaced.
public sealed partial class PrimaryReplica
{
    private const long NotStoring = long.MinValue;

    /// <summary>Sending needs a new connection and a sync. So it may take longer than a write before the secondary is detached.</summary>
    private static readonly TimeSpan SendGuestsTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan SendGuestsPause = TimeSpan.FromMilliseconds(250);

    /// <summary>Held while the history is stored, and while a secondary is switched on. So no secondary misses a change.</summary>
    private readonly SemaphoreSlim storingGuests = new(1);
    private long storingGuestsSince = NotStoring;
    private volatile int storeGuestsAttempts;

    /// <summary>The disk has reported no error, so it may only be slow.</summary>
    private bool IsStoringGuestsSlowly => CannotStoreGuests && storeGuestsAttempts == 1;

    private bool CannotStoreGuests => Volatile.Read(ref storingGuestsSince) is not NotStoring and var since && IsOverdue(since);

    /// <summary>Completes when this copy has the history, and the secondary has it too or is being detached. Never throws.</summary>
    /// <returns>False if the replica was closed first.</returns>
    public Task<bool> AddGuestsAsync(GuestHistory guests)
    {
        Task<bool> stored = StoreGuestsAsync(guests);
        tasks.Own(stored);
        return stored;
    }

    /// <summary>
    /// Like <see cref="AddGuestsAsync"/>, for a caller that acts on the answer itself. No write follows that a replaced primary would
    /// reject. So this completes only when every copy that can take over has the history. Never throws.
    /// </summary>
    /// <param name="token">Ends the wait for that. The history is stored nevertheless.</param>
    /// <returns>False if the primary was fenced or closed first, or the wait was cancelled. The history may still take effect.</returns>
    public Task<bool> CommitGuestsAsync(GuestHistory guests, CancellationToken token)
    {
        Task<bool> committed = StoreAndConfirmAsync();
        tasks.Own(committed);
        return committed;

        async Task<bool> StoreAndConfirmAsync()
        {
            try
            {
                return await StoreGuestsAsync(guests) && await ConfirmGuestsAsync(token);
            }
            catch (ReplicationException) when (tasks.Crash is not null)
            {
                return false;
            }
        }
    }

    private async Task<bool> ConfirmGuestsAsync(CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token, tasks.Closing);
        while (!serve.IsOver && !limit.IsCancellationRequested)
        {
            Task changed = serve.Changed;
            PeerReplica? leaving = peers.Leaving;
            leaving?.IsAwaited = true;
            switch (serve.State)
            {
                case ServeState.Replicating when leaving is null:
                    // A peer that lacks the history has left or ended this state, and an attach sends it before the state begins.
                    return true;
                case ServeState.Degraded:
                    // A forced failover may have promoted the Stale copy.
                    return records.Current is { Secondary.Length: 0 } || await ProbeArbiterAsync(limit.Token);
            }

            serve.Demand();
            await changed.WaitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return false;
    }

    private async Task<bool> StoreGuestsAsync(GuestHistory guests)
    {
        try
        {
            using Scope guestsTurn = await storingGuests.LockAsync(tasks.Closing);
            Volatile.Write(ref storingGuestsSince, time.GetTimestamp());
            storeGuestsAttempts = 0;
            GuestHistory before = lineage.Record.Guests;
            await StoreUntilDoneAsync(() =>
            {
                storeGuestsAttempts++;
                return lineage.AddGuestsAsync(guests);
            });
            Volatile.Write(ref storingGuestsSince, NotStoring);
            tasks.Assert(Contains(lineage.Record.Guests), "a primary stores a new guest before its secondary does");
            foreach (PeerReplica peer in peers.All)
            {
                if (!await TrySendGuestsAsync(peer))
                {
                    PeerFailed(peer, "the secondary has not answered a request to store the newest guest", BlockStatus.IoError);
                }

                tasks.Assert(
                    !peer.HasLineage || Contains(peer.Guests) || serve.State != ServeState.Replicating || peer.IsGone,
                    "a peer stores a new guest before that guest changes the disk, or is detached");
            }

            // A secondary that lacks the change must not stay InSync.
            if (lineage.Record.Guests != before)
            {
                serve.Demand();
            }

            return true;
        }
        catch (Exception e) when (e is OperationCanceledException || (e is ReplicationException && tasks.Crash is not null))
        {
            return false;
        }

        bool Contains(GuestHistory stored) => stored.With(guests) == stored.With(default);
    }

    /// <summary>A guest may have begun since the announcement. Its first write can be waiting for this switch.</summary>
    private async Task SendGuestsAndSwitchAsync(PeerReplica added, CancellationToken token)
    {
        using Scope guestsTurn = await storingGuests.LockAsync(token);
        if (!await TrySendGuestsAsync(added))
        {
            throw new ReplicationException(ReplicationFault.Failed, $"{added.Link.PeerNode} has not stored the newest guest");
        }

        await SwitchToReplicatingAsync(added, token);
    }

    private async Task<bool> TrySendGuestsAsync(PeerReplica secondary)
    {
        GuestHistory guests = lineage.Record.Guests;
        if (!secondary.HasLineage || guests == secondary.Guests)
        {
            return true;
        }

        using CancellationTokenSource timeout = new(SendGuestsTimeout, time);
        using CancellationTokenSource limit =
            CancellationTokenSource.CreateLinkedTokenSource(timeout.Token, secondary.Stopped, tasks.Closing);
        while (!limit.IsCancellationRequested && !secondary.Link.Lost.IsCompleted)
        {
            try
            {
                await secondary.Link.AddGuestsAsync(guests, limit.Token);
                secondary.Guests = guests;
                return true;
            }
            catch (Exception e) when (e is ReplicationException or OperationCanceledException)
            {
                await Task.Delay(SendGuestsPause, time, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        return false;
    }
}
