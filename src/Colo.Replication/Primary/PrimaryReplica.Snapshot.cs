using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// The point in time of a snapshot. No write is in flight while the copies switch to its layer, so they hold the same content.
public sealed partial class PrimaryReplica
{
    /// <summary>Writes wait for at most this time if a flush in flight is slow. The snapshot is then attempted again.</summary>
    private static readonly TimeSpan CutDrainTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The control plane may die while a group holds its writes.</summary>
    private static readonly TimeSpan GroupHoldTimeout = TimeSpan.FromSeconds(1);

    private WriteHold? lastHold;

    /// <summary>The disk is being repaired, and the guest reads other content than it has.</summary>
    private bool IsDiskBehind => outOfSync.InDoubt is not null || !HasAllContent || disk.HasFailedFlush || IsRecovering;

    /// <param name="withSecondary">A secondary that is not in sync or fails does not switch.</param>
    /// <param name="holds">Writes keep waiting until <see cref="ConfirmCutAsync"/>.</param>
    internal async Task SwitchLayerAsync(
        LayeredDisk layers, SnapshotIdentity snapshot, bool withSecondary, bool holds, CancellationToken token)
    {
        RequireCuttable();
        WriteHold hold = new(gate, snapshot.Id);
        try
        {
            await gate.DrainAsync().WaitAsync(CutDrainTimeout, time, token);
            RequireCuttable();
            PeerReplica[] equal = withSecondary
                ? [.. CompletePeers.Where(peer => peer.IsComplete && records.IsInSync(peer.Link.PeerNode))] : [];
            long drained = equal.Sum(peer => peer.Changes);
            if (!layers.TrySwitch(snapshot.Id))
            {
                throw Refused($"the layer {snapshot.Id} is not prepared");
            }

            await Task.WhenAll(equal.Select(peer => peer.Calls.WaitAsync(peer.Link.SwitchLayerAsync(snapshot.Number)).AsTask()));
            tasks.Assert(equal.Sum(peer => peer.Changes) == drained, "no write is forwarded while the copies switch to a snapshot's layer");
        }
        catch (Exception e)
        {
            Exception error = e is InvariantException bug ? tasks.Violated(bug) : e;
            hold.TryRelease();
            throw e is TimeoutException ? Refused($"the writes in flight have not ended within {CutDrainTimeout.TotalSeconds} s") : error;
        }

        lastHold = holds ? hold : null;
        if (holds)
        {
            hold.Limit = tasks.CreateTimer(time, () => hold.TryRelease(), GroupHoldTimeout);
        }
        else
        {
            hold.TryRelease();
        }
    }

    /// <summary>Ends a hold. A replaced primary fails, because its snapshot may lack writes that its successor has acknowledged.</summary>
    internal async Task ConfirmCutAsync(string id, CancellationToken token)
    {
        if (lastHold is { } hold && hold.Id == id && !hold.TryRelease())
        {
            throw Refused($"the other volumes of the group were not ready within {GroupHoldTimeout.TotalSeconds} s");
        }

        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, tasks.Closing);
        if (!await ProbeArbiterAsync(either.Token))
        {
            throw Refused($"this node could not confirm that it is the primary ({serve.State}: {serve.Reason})");
        }
    }

    private void RequireCuttable()
    {
        if ((serve.State is not (ServeState.Replicating or ServeState.Degraded) && !DefersStale) || IsDiskBehind)
        {
            throw Refused(IsDiskBehind ? "the primary is recovering writes from the secondary" : $"the primary holds I/O: {serve.Reason}");
        }
    }

    private sealed class WriteHold
    {
        private readonly RequestGate gate;
        private int isReleased;

        public WriteHold(RequestGate gate, string id)
        {
            (this.gate, Id) = (gate, id);
            gate.Hold();
        }

        public string Id { get; }

        public ITimer? Limit { get; set; }

        /// <summary>False if it was released before.</summary>
        public bool TryRelease()
        {
            if (Interlocked.Exchange(ref isReleased, 1) != 0)
            {
                return false;
            }

            gate.Release();
            Limit?.Dispose();
            return true;
        }
    }
}
