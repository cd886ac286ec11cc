using Colo.Blocks;

namespace Colo.Replication;

// A follower is a secondary VM that runs in lockstep with the primary VM. Its memory matches only the checkpoints that it triggers itself.
// So it ends for good as soon as anything else would change its view. See README.md, "A secondary VM that follows".
public sealed partial class SecondaryReplica
{
    internal const string FollowedRefusal = "a secondary VM follows this volume, so only its trigger may take a checkpoint";

    private volatile Follower? follower;

    /// <summary>Both include a token that the lineage is still storing.</summary>
    private long highestGuestToken;
    private long highestDroppedToken;

    /// <summary>Null if there is none, or if it has ended.</summary>
    public Follower? Follower => follower is { State: not FollowerState.Ended } current ? current : null;

    /// <summary>Returns why the VM with this fencing token cannot follow now, or null.</summary>
    public string? FollowRefusal(long token) =>
        KeepsCheckpoint ? "the volume's spec takes checkpoints, which would change the disk under a secondary VM"
        : serving != Serving.Replicating || State != ReplicationState.Running || IsResyncing || awaitsAnnouncement
            ? "this replica is not a running, complete secondary"
        : Follower is { } other && (other.Token >= token || other.State != FollowerState.Following)
            ? $"the VM with fencing token {other.Token} follows this volume"
        : Math.Max(highestGuestToken, lineage.Record.Guests.Token) is var used && used >= token
            ? $"the fencing token {token} is outdated: a guest has used {used}"
        : Math.Max(highestDroppedToken, lineage.Record.Guests.DroppedFollower) >= token
            ? $"the primary VM continues without the VM with fencing token {token}"
        : null;

    /// <summary>Ends a follower with a lower token, and takes the first checkpoint.</summary>
    /// <param name="triggerRefusal">Returns why this copy may lack an acknowledged write, or null. Called before each trigger.</param>
    /// <exception cref="ReplicationException">The VM is refused, or the checkpoint failed.</exception>
    public async Task<Follower> FollowAsync(long token, Func<Task<string?>> triggerRefusal)
    {
        using Scope locked = await calls.LockAsync();
        using Scope paused = gate.HoldScope();
        await gate.DrainAsync();
        if (FollowRefusal(token) is { } refusal)
        {
            throw new ReplicationException(ReplicationFault.WrongState, refusal);
        }

        follower?.End($"the VM with fencing token {token} follows now");
        Follower added = follower = new(this, token, triggerRefusal);
        try
        {
            await SwapForCheckpointAsync();
            Tasks.Assert(HoldsCheckpoint || added.State == FollowerState.Ended, "a follower begins with a checkpoint");
            return added;
        }
        catch (ReplicationException e)
        {
            added.End(e.Message);
            throw;
        }
    }

    internal IClientDevice OpenViewOf(Follower viewer) => new VmDevice(this, viewer);

    /// <summary>Frees the buffers after a follower has ended. If that fails, the control plane requests a checkpoint later.</summary>
    internal async Task FreeBuffersAsync()
    {
        using Scope locked = await calls.LockAsync();
        using Scope paused = gate.HoldScope();
        try
        {
            if (Follower is null && buffers is not null && serving == Serving.Replicating && !IsOver
                && !KeepsCheckpoint && !IsResyncing && !(HoldsCheckpoint && ExpectsFailover))
            {
                await SwapForCheckpointAsync();
            }
        }
        catch (ReplicationException)
        {
            // The error latch has the reason.
        }
    }
}

public enum FollowerState
{
    /// <summary>The VM triggers checkpoints and uses its view.</summary>
    Following,

    /// <summary>The VM has left COLO and continues. Its requests wait for the promotion.</summary>
    TakenOver,

    /// <summary>The disk is being promoted for the VM, or was.</summary>
    Promoting,

    Ended,
}

/// <summary>The secondary VM of one <see cref="SecondaryReplica"/>. Nothing about it is durable until its promotion.</summary>
public sealed class Follower
{
    private readonly SecondaryReplica replica;
    private readonly Func<Task<string?>> triggerRefusal;
    private readonly Lock guard = new();
    private readonly TaskCompletionSource decided = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource<string?> outcome = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile FollowerState state;

    internal Follower(SecondaryReplica replica, long token, Func<Task<string?>> triggerRefusal) =>
        (this.replica, Token, this.triggerRefusal) = (replica, token, triggerRefusal);

    /// <summary>The fencing token of the VM.</summary>
    public long Token { get; }

    public FollowerState State => state;

    /// <summary>Completes with null when the disk is promoted for this VM and serves. Otherwise with the reason why it ended.</summary>
    public Task<string?> Outcome => outcome.Task;

    /// <summary>Stays true if that promotion fails. The replica may complete it when it is opened again.</summary>
    public bool HasBegunPromotion { get; private set; }

    /// <summary>Completes when the VM has taken over or ended.</summary>
    internal Task Decided => decided.Task;

    /// <summary>The timestamp of the first attempt to promote the replica.</summary>
    internal long? AwaitedSince { get; set; }

    /// <summary>The VM's disk for one connection. Its requests fail with Shutdown after the end, and after the promotion.</summary>
    public IClientDevice OpenView() => replica.OpenViewOf(this);

    /// <summary>Takes a checkpoint. Both VMs must stand still. After false, the VM's memory does not match its disk.</summary>
    public async Task<bool> TriggerAsync()
    {
        if (state != FollowerState.Following)
        {
            return false;
        }

        string? failure = await triggerRefusal();
        try
        {
            if (failure is null)
            {
                await replica.CheckpointAsync(replica.Term, this);
                return true;
            }
        }
        catch (ReplicationException e)
        {
            failure = e.Message;
        }

        End($"a trigger failed: {failure}");
        return false;
    }

    /// <summary>Ends the follower unless it has taken over.</summary>
    public void Leave(string reason) => End(reason, upTo: FollowerState.Following);

    /// <summary>Ends the follower unless its promotion has begun.</summary>
    internal void End(string reason) => End(reason, upTo: FollowerState.TakenOver);

    /// <summary>The replica closes, so a promotion that has not completed has failed.</summary>
    internal void Abort(string reason) => End(reason, upTo: FollowerState.Promoting);

    internal void TakeOver()
    {
        if (TryAdvance(FollowerState.Following, FollowerState.TakenOver))
        {
            decided.TrySetResult();
        }
    }

    internal bool TryBeginPromotion() => HasBegunPromotion = TryAdvance(FollowerState.TakenOver, FollowerState.Promoting);

    internal void CompletePromotion() => outcome.TrySetResult(null);

    private bool TryAdvance(FollowerState from, FollowerState to)
    {
        lock (guard)
        {
            bool advances = state == from;
            state = advances ? to : state;
            return advances;
        }
    }

    private void End(string reason, FollowerState upTo)
    {
        lock (guard)
        {
            if (state > upTo)
            {
                return;
            }

            state = FollowerState.Ended;
        }

        decided.TrySetResult();
        outcome.TrySetResult(reason);

        // The caller may be inside the gate, which this drains.
        _ = replica.Tasks.ReportBugAsync(Task.Run(replica.FreeBuffersAsync));
    }
}
