using Colo.Blocks;

namespace Colo.Replication;

public sealed partial class PrimaryReplica
{
    /// <summary>Below the minimum heartbeatTimeout of a volume (500 ms). No primary is replaced sooner.</summary>
    private static readonly TimeSpan MaxAnswerAge = TimeSpan.FromMilliseconds(400);

    private readonly Lock lateGate = new();
    private List<QuorumRequest> late = [];
    private bool isConfirming;
    private long confirmedAt;

    bool IQuorumOwner.TryAcknowledge(QuorumRequest request)
    {
        // Check the state now, because the term may have been superseded since the request was forwarded.
        if (request.Local != BlockStatus.Ok
            || request.Remote != BlockStatus.Ok
            || serve.State != ServeState.Replicating
            || !IsFresh(request)
            || !tasks.Check(lineage.Activity.IsHot(request.Range), "the activity log has the extents of each forwarded write"))
        {
            return false;
        }

        if (outOfSync.ToRepair is not null && request.Kind != RequestKind.Flush)
        {
            outOfSync.Repaired(request.Range);
        }

        request.ReleaseRange();
        gate.Exit();
        return true;
    }

    /// <summary>
    /// A disk that cannot zero gets zero bytes. If the secondary failed, the primary degrades. If the local disk failed, read repair
    /// starts. A late answer is held until the term is confirmed.
    /// </summary>
    void IQuorumOwner.HandleFailedOrLate(QuorumRequest request)
    {
        if (request.Kind == RequestKind.Zero
            && (request.Local == BlockStatus.NotSupported || request.Remote == BlockStatus.NotSupported)
            && !serve.IsOver)
        {
            _ = ContinueAsync(request, WriteZeroBytesAsync(request), quorum.Settle);
            return;
        }

        if (request.Remote != BlockStatus.Ok)
        {
            ForwardFailed($"{Describe(request)} failed on the secondary: {request.Remote}", request.Remote, Flushes(request));
        }

        if (request.Local != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.PrimaryDisk, request.Local, $"{Describe(request)} on the primary disk: {request.Local}");

            // This disk may have given a further peer older content than the guest has written.
            peers.DropUnbound();
            if (request.Remote == BlockStatus.Ok && serve.State == ServeState.Replicating)
            {
                if (Attached is { IsComplete: true })
                {
                    repair.RepairRecentWrites(request);
                }
                else if (request.Kind != RequestKind.Flush)
                {
                    _ = ContinueAsync(request, RevertOnSecondaryAsync(request), serve.HoldOrEnd);
                    return;
                }
            }
        }

        if (request is { Local: BlockStatus.Ok, Remote: BlockStatus.Ok } && serve.State == ServeState.Replicating)
        {
            HoldLate(request);
            return;
        }

        serve.HoldOrEnd(request);
    }

    Task<bool> IQuorumOwner.HandleFailureOfAsync(PeerReplica peer, QuorumRequest request, BlockStatus status)
    {
        PeerFailed(peer, $"{Describe(request)} failed on {peer.Link.PeerNode}: {status}", status, Flushes(request));
        return AwaitExcuseAsync(peer);
    }

    ValueTask<BlockStatus> IQuorumOwner.RepeatAsync(QuorumRequest request) =>
        WriteSlowAsync(request.Guest!, request.Kind, request.Range, request.Source, request.Flags);

    void IQuorumOwner.HandleBug(Exception bug) => StopAfter(bug);

    private static bool Flushes(QuorumRequest request) =>
        request.Kind == RequestKind.Flush || (request.Flags & RequestFlags.ForceUnitAccess) != 0;

    private static string Describe(QuorumRequest request) =>
        request.Kind == RequestKind.Flush ? "a flush" : $"{(request.Kind == RequestKind.Zero ? "zeroes" : "a write")} at {request.Range}";

    /// <summary>The request must end even after a bug, because the close waits for it.</summary>
    private async Task ContinueAsync(QuorumRequest request, Task step, Action<QuorumRequest> end)
    {
        try
        {
            await step;
        }
        catch (Exception e)
        {
            StopAfter(e);
        }

        end(request);
    }

    private async Task WriteZeroBytesAsync(QuorumRequest request)
    {
        if (request.Remote == BlockStatus.NotSupported)
        {
            request.Remote = quorum.Remote is { } remote
                ? await ZeroFallback.WriteBytesAsync(remote, request.Range, request.Flags)
                : BlockStatus.Shutdown;
        }

        if (request.Local == BlockStatus.NotSupported)
        {
            request.Local = await ZeroFallback.WriteBytesAsync(local, request.Range, request.Flags);
        }

        // Turn NotSupported into an error, so that the fallback does not run again.
        request.Remote = request.Remote == BlockStatus.NotSupported ? BlockStatus.IoError : request.Remote;
        request.Local = request.Local == BlockStatus.NotSupported ? BlockStatus.IoError : request.Local;
    }

    /// <summary>
    /// The local disk failed a write that succeeded on a secondary under resync. The local disk is still the only complete copy, so its
    /// content is copied to the secondary. The guest gets an error, so either content is valid. The range stays locked meanwhile.
    /// </summary>
    private async Task RevertOnSecondaryAsync(QuorumRequest request)
    {
        foreach (BlockRange piece in request.Range.Split(1 << 20))
        {
            using PooledBuffer buffer = await revertMemory.RentAsync((int)piece.Length);
            if (await quorum.LocalCalls.WaitAsync(local.ReadAsync(piece.Offset, buffer.Memory)) is not BlockStatus.Ok and var read)
            {
                // This marks the range for the next resync. It must not be read from the secondary, whose content may be out of date.
                Degrade($"the primary disk can neither write nor read {piece}", read, ServeState.Replicating);
                break;
            }

            BlockStatus sent = quorum.Remote is { } remote ? await remote.WriteAsync(piece.Offset, buffer.Memory) : BlockStatus.Shutdown;
            if (sent != BlockStatus.Ok)
            {
                ForwardFailed($"reverting {piece} on the secondary after a local error failed: {sent}", sent);
                break;
            }
        }
    }

    /// <summary>True if the request was sent, or the term confirmed, too recently for a failover to have happened since.</summary>
    private bool IsFresh(QuorumRequest request) =>
        time.GetElapsedTime(Math.Max(request.BegunAt, Volatile.Read(ref confirmedAt))) <= MaxAnswerAge;

    /// <summary>
    /// Holds a request that succeeded so late that another node may be primary by now, for example after this process was frozen. The
    /// request keeps its range lock and its place in the gate until a new probe of the secondary or the arbiter is answered. A promoted
    /// secondary rejects the probe, so nothing is acknowledged after a failover.
    /// </summary>
    private void HoldLate(QuorumRequest request)
    {
        lock (lateGate)
        {
            late.Add(request);
            if (isConfirming)
            {
                return;
            }

            isConfirming = true;
        }

        tasks.Own(Task.Run(ConfirmLateRequestsAsync));
    }

    private async Task ConfirmLateRequestsAsync()
    {
        while (TakeLate() is { Count: > 0 } taken)
        {
            try
            {
                if (await ConfirmStillPrimaryAsync())
                {
                    Volatile.Write(ref confirmedAt, time.GetTimestamp());
                }
            }
            catch (Exception e) when (OwnedTasks.IsBug(e))
            {
                tasks.Fail(e);
            }

            foreach (QuorumRequest request in taken)
            {
                quorum.Settle(request);
            }
        }
    }

    private List<QuorumRequest> TakeLate()
    {
        lock (lateGate)
        {
            List<QuorumRequest> taken = late;
            isConfirming = taken.Count > 0;
            late = [];
            return taken;
        }
    }

    /// <summary>True if the first answer confirms that this node is the primary. Otherwise the state is no longer Replicating.</summary>
    private async Task<bool> ConfirmStillPrimaryAsync()
    {
        using CancellationTokenSource answered = CancellationTokenSource.CreateLinkedTokenSource(tasks.Closing);
        Task<bool> arbiter = ProbeArbiterAsync(answered.Token);
        Task<bool> secondary = ProbePeersAsync();
        tasks.Own(secondary);
        Task<bool> first = await Task.WhenAny(arbiter, secondary);
        await answered.CancelAsync();
        return await first;
    }

    private async Task<bool> ProbeArbiterAsync(CancellationToken token)
    {
        try
        {
            if (await records.ConfirmAsync(token) == RecordOutcome.Recorded)
            {
                return true;
            }

            Fence($"the record names {records.Primary}");
        }
        catch (OperationCanceledException)
        {
            // The secondary was quicker, or the replica is being closed.
        }

        return false;
    }

    /// <summary>Any bound peer may have been promoted.</summary>
    private async Task<bool> ProbePeersAsync()
    {
        bool[] answers = await Task.WhenAll(peers.All.Where(peer => peer.IsBound).Select(ProbeAsync));
        return answers.Length > 0 && !answers.Contains(false);
    }

    private async Task<bool> ProbeAsync(PeerReplica peer)
    {
        BlockStatus answer = await peer.ProbeAsync(overdue: () =>
            PeerFailed(peer, $"the secondary has not answered for {options.PeerTimeout.TotalSeconds:F1} s", BlockStatus.IoError));
        if (answer != BlockStatus.Ok)
        {
            PeerFailed(peer, $"a read failed on the secondary: {answer}", answer);
        }

        return answer == BlockStatus.Ok || (peer.State == PeerState.Leaving && await AwaitExcuseAsync(peer));
    }
}
