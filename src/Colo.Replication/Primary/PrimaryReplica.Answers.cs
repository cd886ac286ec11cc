using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// When both disks have answered a request: whether the guest may be told so.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Less than the shortest heartbeatTimeout that a volume may have (500 ms). No primary is replaced sooner.</summary>
    private static readonly TimeSpan MaxAnswerAge = TimeSpan.FromMilliseconds(400);

    /// <summary>The secondary is asked by a small read. What it reads does not matter.</summary>
    private const int ProbeBytes = 4096;

    private readonly Lock lateGate = new();
    private List<QuorumRequest> late = [];
    private bool isConfirming;
    private long confirmedAt;

    bool IQuorumOwner.TryAcknowledge(QuorumRequest request)
    {
        // Checked here, at acknowledgement: a request that was forwarded before the term was superseded may be answered after.
        if (request.Local != BlockStatus.Ok
            || request.Remote != BlockStatus.Ok
            || serve.State != ServeState.Replicating
            || !IsFresh(request))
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
    /// A request that cannot be acknowledged at once. A disk that cannot zero gets zero bytes. If the secondary failed, the primary gives it up. If the local disk
    /// failed, the guest reads from the secondary from now on. A late answer is checked.
    /// </summary>
    void IQuorumOwner.HandleFailedOrLate(QuorumRequest request)
    {
        if (request.Kind == RequestKind.Zero
            && (request.Local == BlockStatus.NotSupported || request.Remote == BlockStatus.NotSupported)
            && !serve.IsOver)
        {
            _ = WriteZeroBytesAsync(request);
            return;
        }

        if (request.Remote != BlockStatus.Ok)
        {
            ForwardFailed(
                $"forward of {Describe(request)} was answered {request.Remote}",
                request.Remote,
                isFlush: request.Kind == RequestKind.Flush || (request.Flags & RequestFlags.ForceUnitAccess) != 0);
        }

        if (request.Local != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.PrimaryDisk, request.Local, $"{Describe(request)} on the primary disk: {request.Local}");
            if (request.Remote == BlockStatus.Ok && serve.State == ServeState.Replicating)
            {
                if (Attached is { IsReadable: true })
                {
                    RepairRecentWrites(request);
                }
                else if (request.Kind != RequestKind.Flush)
                {
                    _ = RevertOnSecondaryAsync(request);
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

    private static string Describe(QuorumRequest request) =>
        request.Kind == RequestKind.Flush ? "a flush" : $"{(request.Kind == RequestKind.Zero ? "zeroes" : "a write")} at {request.Range}";

    /// <summary>The request is answered at the end of this task.</summary>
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

        // Whatever these answered, it is not asked a second time.
        request.Remote = request.Remote == BlockStatus.NotSupported ? BlockStatus.IoError : request.Remote;
        request.Local = request.Local == BlockStatus.NotSupported ? BlockStatus.IoError : request.Local;
        quorum.Settle(request);
    }

    /// <summary>
    /// The local disk has failed a write or a flush, and the secondary has not. Linux may have lost what it had still to write there, and then reads older
    /// content. So the guest reads everything that was written lately from the secondary, until <see cref="ReadRepair"/> has copied it back. Nothing is copied
    /// from a disk that has failed.
    /// </summary>
    private void RepairRecentWrites(QuorumRequest failed)
    {
        if (failed.Kind != RequestKind.Flush)
        {
            RepairFailedWrite(failed.Range);
        }

        // A full disk has lost nothing.
        foreach (int extent in failed.Local == BlockStatus.NoSpace ? [] : lineage?.Activity.HotOrCooling() ?? [])
        {
            RepairFailedWrite(ActivityLog.RangeOf(extent, LengthBytes));
        }
    }

    /// <summary>
    /// The local disk failed the write, and a secondary that is being filled did not. The local disk still has the only complete copy, so its content goes to
    /// the secondary. The guest gets an error, and either content is legal. The range stays locked meanwhile.
    /// </summary>
    private async Task RevertOnSecondaryAsync(QuorumRequest request)
    {
        const int PieceBytes = 1 << 20;
        BlockRange range = request.Range;
        for (long offset = range.Offset; offset < range.End; offset += PieceBytes)
        {
            BlockRange piece = BlockRange.FromTo(offset, Math.Min(offset + PieceBytes, range.End));
            using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)piece.Length, CancellationToken.None);
            if (outOfSync.LocalFailed?.IsAnySet(piece) == true || await local.ReadAsync(offset, buffer.Memory) != BlockStatus.Ok)
            {
                // Only the secondary can have it.
                RepairFailedWrite(piece);
                continue;
            }

            BlockStatus sent = quorum.Remote is { } remote ? await remote.WriteAsync(offset, buffer.Memory) : BlockStatus.Shutdown;
            if (sent != BlockStatus.Ok)
            {
                ForwardFailed($"making {piece} equal after a local error was answered {sent}", sent);
                break;
            }
        }

        serve.HoldOrEnd(request);
    }

    /// <summary>The request was sent, or this node was confirmed as primary, so short a time ago that no other node can have become primary.</summary>
    private bool IsFresh(QuorumRequest request) =>
        time.GetElapsedTime(Math.Max(request.BegunAt, Volatile.Read(ref confirmedAt))) <= MaxAnswerAge;

    /// <summary>
    /// Both children have answered, but so late that another node may serve by now: this process was frozen, or the answer lay in a network that was cut. It waits
    /// for a question asked after it came: of the secondary, which answers none of a primary that it has replaced, or of the arbiter. So nothing is acknowledged
    /// after a takeover, however long this side slept before. Judged again after the next question; the request keeps its range and its place in the gate.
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
            if (await ConfirmStillPrimaryAsync())
            {
                Volatile.Write(ref confirmedAt, time.GetTimestamp());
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
        Task<bool> secondary = ProbeSecondaryAsync();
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

    private async Task<bool> ProbeSecondaryAsync()
    {
        if (quorum.Remote is not { } remote)
        {
            return false;
        }

        using PooledBuffer buffer = await BufferPool.Shared.RentAsync(ProbeBytes, CancellationToken.None);
        Task<BlockStatus> read = remote.ReadAsync(0, buffer.Memory[..(int)Math.Min(ProbeBytes, remote.LengthBytes)]).AsTask();
        try
        {
            await read.WaitAsync(options.ForwardTimeout, time);
        }
        catch (TimeoutException)
        {
            ForwardFailed($"the secondary is silent for {options.ForwardTimeout.TotalSeconds:F1} s", BlockStatus.IoError);
        }

        // Also after a timeout: the link uses the buffer until it answers, which it does when it is closed.
        BlockStatus answer = await read;
        if (answer != BlockStatus.Ok)
        {
            ForwardFailed($"the secondary answered {answer} to a read", answer);
        }

        return answer == BlockStatus.Ok;
    }
}
