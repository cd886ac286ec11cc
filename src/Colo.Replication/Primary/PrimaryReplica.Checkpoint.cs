using Colo.Blocks;

namespace Colo.Replication;

public sealed partial class PrimaryReplica
{
    /// <summary>No volume takes more checkpoints. A secondary that reports more must not make the number overflow.</summary>
    private const long MaxSequence = 1L << 52;

    /// <summary>The open epoch: the one that the next checkpoint closes.</summary>
    public long Epoch { get; private set; } = 1;

    public CheckpointReport? LastCheckpoint { get; private set; }

    public async ValueTask<CheckpointReport> CheckpointAsync(Term term, CancellationToken token = default)
    {
        await CheckTermAsync(term);
        using Scope turn = await calls.LockAsync(token);
        ReplicationTransitions.Next(State, ReplicationEvent.Checkpoint);
        return State == ReplicationState.Running
            ? await CloseEpochAsync(token)
            : LastCheckpoint ?? new(Epoch, TimeSpan.Zero, TimeSpan.Zero, time.GetUtcNow());
    }

    /// <summary>Ends replication and continues degraded, in state Done. Without failover it takes a final checkpoint first.</summary>
    public async ValueTask StopAsync(Term term, bool failover, CancellationToken token = default)
    {
        await CheckTermAsync(term);
        using Scope turn = await calls.LockAsync(token);
        ReplicationState next =
            ReplicationTransitions.Next(State, failover ? ReplicationEvent.FailoverAtOnce : ReplicationEvent.Stop);
        if (next == State)
        {
            return;
        }

        if (!failover)
        {
            await CloseEpochAsync(token);
        }

        RequireEveryWrite();
        await DegradeAndWaitAsync(failover ? "failover: continuing without the secondary" : "replication was stopped", token);
        Enter(next);
    }

    /// <summary>Otherwise a reopened primary would give the number of the secondary's checkpoint to another one.</summary>
    private void ContinueSequenceOf(LineageReport? peer) =>
        Epoch = peer is { CheckpointSequence: < MaxSequence and var last } ? Math.Max(Epoch, last + 1) : Epoch;

    private async Task<CheckpointReport> CloseEpochAsync(CancellationToken token)
    {
        PeerReplica? with = Attached;
        if (serve.State != ServeState.Replicating || with is null)
        {
            throw CheckpointFailed($"there is no secondary ({serve.State}: {serve.Reason})");
        }

        if (!with.IsComplete)
        {
            throw CheckpointFailed("the secondary is being resynced");
        }

        return await CloseEpochAsync(with, token);
    }

    /// <summary>Also accepts a secondary under resync, because a resync ends with a checkpoint.</summary>
    private async Task<CheckpointReport> CloseEpochAsync(PeerReplica with, CancellationToken token)
    {
        tasks.Assert(calls.CurrentCount == 0, "a checkpoint overlaps no attach, stop or other checkpoint");
        tasks.Assert(with.State != PeerState.Copying, "a further peer gets its first checkpoint after its copy");
        long begun = time.GetTimestamp();
        long changes = with.Changes;
        LatchedError? before = errors.First;
        TimeSpan pause = TimeSpan.Zero;
        BlockStatus status;
        if (with.Link.CarriesCheckpoints)
        {
            status = await SendCheckpointAsync(with);
        }
        else
        {
            using Scope held = gate.HoldScope();
            await DrainOrFailAsync(with, token);
            long drained = with.Changes;
            status = await SendCheckpointAsync(with);
            tasks.Assert(with.Changes == drained, "no write is forwarded while a checkpoint travels beside the link");
            pause = time.GetElapsedTime(begun);
        }

        if (status != BlockStatus.Ok)
        {
            throw CheckpointFailed(with.Link.CheckpointFailure
                ?? (status == BlockStatus.NotPermitted ? SecondaryReplica.FollowedRefusal : $"the secondary answered {status}"));
        }

        tasks.Assert(changes >= with.CheckpointedChanges, "a checkpoint contains every write of the previous one");
        CheckpointReport report = new(Epoch, pause, time.GetElapsedTime(begun), time.GetUtcNow());
        Epoch++;
        with.CheckpointedChanges = changes;
        LastCheckpoint = report;
        errors.ClearIf(before);
        observer.Checkpointed(report);
        return report;
    }

    /// <summary>Fails if the secondary is lost. Writes whose forward failed are held and would never drain.</summary>
    private async Task DrainOrFailAsync(PeerReplica with, CancellationToken token)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, with.Stopped);
        try
        {
            await gate.DrainAsync().WaitAsync(either.Token);
        }
        catch (OperationCanceledException) when (with.Stopped.IsCancellationRequested)
        {
            throw CheckpointFailed(serve.Reason);
        }

        if (serve.State != ServeState.Replicating)
        {
            throw CheckpointFailed(serve.Reason);
        }
    }

    /// <summary>Every bound peer gets it. The checkpoint that completes a further peer leaves those of the others alone.</summary>
    private async Task<BlockStatus> SendCheckpointAsync(PeerReplica with)
    {
        PeerReplica[] receivers = with.ResyncedFrom is null ? peers.Beside(with) : [with];
        BlockStatus[] answers = await Task.WhenAll(receivers.Where(peer => peer.IsBound || peer == with).Select(SendAsync));
        return answers.FirstOrDefault(answer => answer != BlockStatus.Ok, BlockStatus.Ok);

        async Task<BlockStatus> SendAsync(PeerReplica peer) =>
            await peer.Calls.WaitAsync(peer.Link.CheckpointAsync(Epoch)) is not BlockStatus.Ok and var failure
            && !(peer != with && peer.IsGone && await AwaitExcuseAsync(peer))
                ? failure
                : BlockStatus.Ok;
    }

    private ReplicationException CheckpointFailed(string reason) => new(
        ReplicationFault.CheckpointFailed,
        $"the checkpoint of epoch {Epoch} failed: {reason}" + (errors.First is { } error ? $"; {error}" : string.Empty),
        errors.First);

    private void Enter(ReplicationState next)
    {
        State = next;
        observer.StateChanged(next);
    }
}
