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

    private bool CannotStoreGuests =>
        Volatile.Read(ref storingGuestsSince) is not NotStoring and var since && time.GetElapsedTime(since) >= DiskTimeout;

    /// <summary>Completes when this copy has the history, and the secondary has it too or is being detached. Never throws.</summary>
    /// <returns>False if the replica was closed first.</returns>
    public Task<bool> AddGuestsAsync(GuestHistory guests)
    {
        Task<bool> stored = lineage is null ? Task.FromResult(true) : StoreGuestsAsync(lineage, guests);
        tasks.Own(stored);
        return stored;
    }

    private async Task<bool> StoreGuestsAsync(ReplicaLineage own, GuestHistory guests)
    {
        try
        {
            await storingGuests.WaitAsync(tasks.Closing);
            try
            {
                Volatile.Write(ref storingGuestsSince, time.GetTimestamp());
                storeGuestsAttempts = 0;
                GuestHistory before = own.Record.Guests;
                await StoreUntilDoneAsync(() =>
                {
                    storeGuestsAttempts++;
                    return own.AddGuestsAsync(guests);
                });
                Volatile.Write(ref storingGuestsSince, NotStoring);
                foreach (PeerReplica peer in peers.All)
                {
                    if (!await TrySendGuestsAsync(peer))
                    {
                        PeerFailed(peer, "the secondary has not answered a request to store the newest guest", BlockStatus.IoError);
                    }
                }

                // A secondary that lacks the change must not stay InSync.
                if (own.Record.Guests != before)
                {
                    serve.Demand();
                }

                return true;
            }
            finally
            {
                storingGuests.Release();
            }
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    /// <summary>A guest may have begun since the announcement. Its first write can be waiting for this switch.</summary>
    private async Task SendGuestsAndSwitchAsync(PeerReplica added, CancellationToken token)
    {
        await storingGuests.WaitAsync(token);
        try
        {
            if (!await TrySendGuestsAsync(added))
            {
                throw new ReplicationException(ReplicationFault.Failed, $"{added.Link.PeerNode} has not stored the newest guest");
            }

            await SwitchToReplicatingAsync(added, token);
        }
        finally
        {
            storingGuests.Release();
        }
    }

    private async Task<bool> TrySendGuestsAsync(PeerReplica secondary)
    {
        GuestHistory guests = lineage?.Record.Guests ?? default;
        if (!secondary.KnowsContent || guests == secondary.Guests)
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
