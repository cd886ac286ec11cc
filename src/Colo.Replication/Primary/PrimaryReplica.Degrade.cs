using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The secondary is lost. The state is Suspended at once, and Alone when the record says Stale. If the record names another primary, this one is fenced. A wrong order
/// in <see cref="GoAloneAsync"/> would lose acknowledged writes.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Reads go on for so long without an answer of the arbiter. It usually answers within milliseconds, and then no read of the guest is slower
    /// for the loss of the secondary.</summary>
    private static readonly TimeSpan HoldReadsAfter = TimeSpan.FromMilliseconds(500);

    /// <summary>Between two reads of the record while the control plane may make the secondary primary.</summary>
    private static readonly TimeSpan TakeoverPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>A busy disk may need so long for an answer. The limit is longer than for a secondary, because a failover interrupts the guest.</summary>
    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(10);

    /// <summary>A call that takes longer may be one that never ends.</summary>
    private static readonly TimeSpan SlowDiskCall = TimeSpan.FromSeconds(1);

    private const string DiskHung = "its disk does not answer";

    /// <summary>This disk may lack acknowledged writes that only the secondary has, and the secondary is not attached: it should become primary.</summary>
    private volatile bool awaitsTakeover;
    private ITimer? peerTimeoutTimer;

    /// <summary>Gives up the secondary after any failure of a request to it. Called on the path of requests.</summary>
    /// <param name="reason">For people.</param>
    /// <param name="status">The answer.</param>
    /// <param name="isFlush">If the secondary answered so to a flush, its disk may have lost every write since the flush before: Linux reports that
    /// once, and drops the pages.</param>
    private void ForwardFailed(string reason, BlockStatus status, bool isFlush = false) => Degrade(
        reason,
        status,
        [ServeState.Replicating],
        mayHaveLostWrites: isFlush && status != BlockStatus.Shutdown && Attached is { Link.Lost.IsCompleted: false },
        allowTakeover: true);

    /// <param name="reason">For people.</param>
    /// <param name="status">Ok where it was wished for; otherwise error 2 is latched.</param>
    /// <param name="from">Does nothing in any other state.</param>
    /// <param name="mayHaveLostWrites">The next resync copies everything that the secondary had not flushed.</param>
    /// <param name="givesWay">See <see cref="GiveWayAsync"/>.</param>
    private void Degrade(string reason, BlockStatus status, ReadOnlySpan<ServeState> from, bool mayHaveLostWrites = false, bool allowTakeover = false)
    {
        if (!serve.TryChange(from, ServeState.Suspended, reason))
        {
            return;
        }

        if (status != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.Forward, status, reason);
        }

        tasks.Own(Task.Run(() => DegradeAsync(reason, mayHaveLostWrites, allowTakeover)));
    }

    /// <summary>Because it was wished for; ends when it is Alone.</summary>
    private async Task DegradeAndWaitAsync(string reason, CancellationToken token)
    {
        Degrade(reason, BlockStatus.Ok, [ServeState.Replicating, ServeState.Waiting]);
        while (true)
        {
            Task changed = serve.Changed;
            switch (serve.State)
            {
                case ServeState.Degraded:
                    return;
                case ServeState.Fenced or ServeState.Closed:
                    throw new ReplicationException(ReplicationFault.Superseded, serve.Reason);
            }

            await changed.WaitAsync(token);
        }
    }

    /// <summary>
    /// If this disk may lack acknowledged writes that the secondary has, gives the control plane time to make the secondary primary. After that
    /// time this primary serves what it has, as any disk does after a power loss.
    /// </summary>
    /// <param name="from">Ends at once in any other state.</param>
    private async Task WaitForTakeoverAsync(ServeState from)
    {
        if (lineage is not { Record.MayMissWrites: true } || records.Current is not { SecondaryState: SecondaryState.InSync })
        {
            return;
        }

        awaitsTakeover = true;
        long began = time.GetTimestamp();
        while (serve.State == from && time.GetElapsedTime(began) < options.TakeoverTimeout)
        {
            if (await records.PollAsync(tasks.Closing) == RecordOutcome.Superseded)
            {
                Fence($"the record names {records.Primary}");
                break;
            }

            await Task.Delay(TakeoverPollInterval, time, tasks.Closing);
        }

        awaitsTakeover = false;
    }

    /// <summary>First the record, then the marks of what may be on one side only, then the acknowledgements: the order that lets no
    /// acknowledged write be lost, and none be missing from the next resync.</summary>
    private async Task DegradeAsync(string reason, bool mayHaveLostWrites, bool allowTakeover)
    {
        DisconnectSecondary();
        Task<RecordOutcome> recording = RecordStaleAsync(allowTakeover);
        if (await Task.WhenAny(recording, Task.Delay(HoldReadsAfter, time)) != recording)
        {
            serve.HoldReads();
        }

        if (await recording == RecordOutcome.Superseded)
        {
            Fence($"the record names {records.Primary}");
            return;
        }

        // The map may take longer. Nobody is promoted meanwhile.
        serve.ReleaseReads();

        await BeginMapAsync(mayHaveLostWrites);
        await DrainWriteBacksAsync();
        outOfSync.Forget();
        serve.TryChange([ServeState.Suspended], ServeState.Degraded, reason);
    }

    private async Task<RecordOutcome> RecordStaleAsync(bool allowTakeover)
    {
        if (allowTakeover)
        {
            await WaitForTakeoverAsync(ServeState.Suspended);
        }

        long lost = time.GetTimestamp();
        return await records.SetStaleAsync(() => IsDiskResponsive(lost), tasks.Closing);
    }

    private bool IsDiskHung => quorum.OldestLocalCall() is { } asked && time.GetElapsedTime(asked) >= DiskTimeout;

    /// <summary>False while the disk has not answered a call from before the loss of the secondary, or a later one for longer than <see cref="UsualCall"/>. Then the
    /// secondary may have the only copy that can serve, so it must stay InSync.</summary>
    private bool IsDiskResponsive(long lost) => quorum.OldestLocalCall() is not { } oldest || (oldest > lost && time.GetElapsedTime(oldest) < SlowDiskCall);

    /// <summary>Nothing is acknowledged before the map has begun: with a state directory that cannot be written, the guest waits.</summary>
    private async Task BeginMapAsync(bool mayHaveLostWrites)
    {
        if (lineage is null)
        {
            return;
        }

        List<BlockRange> doubtful = [];
        inFlight.CopyTo(doubtful);
        serve.CopyUnrecordedTo(doubtful); // second: requests move from the first to the second
        doubtful.AddRange(outOfSync.LocalFailed?.SetRanges() ?? []);
        while (true)
        {
            try
            {
                await lineage.DegradeAsync(doubtful, mayHaveLostWrites);
                return;
            }
            catch (IOException e)
            {
                string failure = $"the map of changed blocks cannot be written: {e.Message}";
                errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, failure);
                serve.Explain(failure);
                await Task.Delay(options.ArbiterRetryLast, time, tasks.Closing);
            }
        }
    }

    /// <summary>Gives a secondary up that leaves a forward, a checkpoint or a write of the resync unanswered. Called four times in each timeout.</summary>
    private void CheckPeerTimeout()
    {
        // A forward that has not left because this disk hangs is not the secondary's fault.
        quorum.Remote?.Push();
        TimeSpan oldest = new[] { quorum.OldestForward(), CheckpointUnansweredFor(), Volatile.Read(ref resync)?.UnansweredFor() ?? TimeSpan.Zero }.Max();
        if (oldest >= options.ForwardTimeout)
        {
            ForwardFailed($"a forward is unanswered for {oldest.TotalSeconds:F1} s", BlockStatus.IoError);
        }
    }
}
