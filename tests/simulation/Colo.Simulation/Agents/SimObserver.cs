using Colo.Contracts;
using Colo.Replication;
using Rep = Colo.Replication;

namespace Colo.Simulation.Agents;

/// <summary>Passes a replica's events to the agent's status, the coverage and the checks.</summary>
internal sealed class SimObserver(AgentParts parts, Role role, ReplicaObserver inner) : IReplicationObserver
{
    private readonly string name = role == Role.Primary ? "primary" : "secondary";
    private ReplicationState state = ReplicationState.None;
    private ServeState serve = ServeState.Confirming;
    private bool isInSync;

    /// <summary>The disk's write count when a secondary in sync was lost.</summary>
    private long? writesAtLoss;

    public void ErrorReported(Rep.LatchedError error, bool latched)
    {
        inner.ErrorReported(error, latched);
        Count($"error:{(int)error.Number} {error.Number}");
    }

    public void StateChanged(ReplicationState next)
    {
        inner.StateChanged(next);
        Count($"state:{name} {state}->{next}");
        state = next;
        if (next == ReplicationState.Running && !parts.Process.IsDead
            && parts.Machine.Agent!.Volume.Secondary is { Replica.HoldsOlder: true })
        {
            parts.World.Checkpoints.Started(parts.Machine);
        }
    }

    public void ServeStateChanged(ServeState next, string reason)
    {
        inner.ServeStateChanged(next, reason);
        Count($"serve:{serve}->{next}");
        if (next == ServeState.Degraded)
        {
            // A degraded primary polls the record once a second.
            parts.Process.UninformedUntil = parts.Process.Engine.Elapsed;
        }

        (serve == next || parts.Process.IsDead ? null : parts.World.Narrator)?.Say(parts.Node, $"is {next}");
        serve = next;
        if (parts.Process.IsDead)
        {
            return;
        }

        parts.Machine.SuspendedAt = next == ServeState.Suspended ? parts.World.Engine.Elapsed : null;
        if (next == ServeState.Degraded
            && writesAtLoss is { } writes
            && parts.Machine.Medium is { HasFailedFlush: false } disk
            && disk.DirtySectors().Any(sector => !disk.IsWrittenSince(sector, writes)))
        {
            parts.World.Violated(new("8 a primary flushes before it gives up its secondary", $"{parts.Node} has unflushed writes"));
        }

        if (next == ServeState.Suspended)
        {
            parts.World.Checkpoints.Suspended(parts.Machine);
        }

        writesAtLoss = next == ServeState.Suspended && isInSync ? parts.Machine.Medium?.Writes : null;
    }

    public void RecordChanged(VolumeRecord record)
    {
        inner.RecordChanged(record);
        isInSync = record.SecondaryState == SecondaryState.InSync;
        if (record.SecondaryState != SecondaryState.InSync && record.Primary == parts.Node && !parts.Process.IsDead
            && record.Term == parts.World.Promotions.Term)
        {
            parts.World.Promotions.AcceptLostWrites(parts.Machine);
        }
    }

    public void Checkpointed(CheckpointReport report)
    {
        inner.Checkpointed(report);
        if (parts.Process.IsDead)
        {
            return;
        }

        Count($"event:{name} checkpoint");
        if (role == Role.Primary)
        {
            parts.World.Checkpoints.Confirmed(parts.Machine, report);
        }
        else if (parts.Machine.Agent!.Volume.Secondary is { } secondary)
        {
            parts.World.Checkpoints.Closed(parts.Machine, secondary.Replica);
        }
    }

    public void CheckpointWanted(CheckpointReason reason) => inner.CheckpointWanted(reason);

    public void ResyncChanged(Rep.ResyncProgress progress)
    {
        inner.ResyncChanged(progress);
        if (parts.Process.IsDead)
        {
            return;
        }

        if (progress.Mode != Rep.AttachMode.Recopy)
        {
            // The resync overwrites the secondary, so writes that this disk lost in a power loss are now lost on both.
            parts.World.Promotions.AcceptLostWrites(parts.Machine);
        }
        else if (progress.State == Rep.ResyncState.Completed)
        {
            parts.Machine.HasLostWrites = false;
        }
    }

    public void VerifyEnded(Rep.VerifyProgress progress)
    {
        inner.VerifyEnded(progress);
        if (!parts.Process.IsDead)
        {
            parts.World.Verifies.Ended(parts.Machine, progress);
        }
    }

    public void TaskCrashed(Exception exception)
    {
        if (!parts.Process.IsDead)
        {
            parts.World.Violated(Checks.FiredAssertions.OfCrash(parts.Node, exception));
        }
    }

    private void Count(string what)
    {
        if (!parts.Process.IsDead)
        {
            parts.Coverage.Count(what);
        }
    }
}
