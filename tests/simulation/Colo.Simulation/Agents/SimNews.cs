using Colo.Contracts;
using Colo.Replication;
using Rep = Colo.Replication;

namespace Colo.Simulation.Agents;

/// <summary>What a replica reports: to the agent's status, and to the coverage and the checks.</summary>
internal sealed class SimNews(AgentParts parts, Role role, ReplicaObserver news) : IReplicationObserver
{
    private readonly string name = role == Role.Primary ? "primary" : "secondary";
    private ReplicationState state = ReplicationState.None;
    private ServeState serve = ServeState.Confirming;

    public void ErrorReported(Rep.LatchedError error, bool latched)
    {
        news.ErrorReported(error, latched);
        Count($"error:{(int)error.Number} {error.Number}");
    }

    public void StateChanged(ReplicationState next)
    {
        news.StateChanged(next);
        Count($"state:{name} {state}->{next}");
        state = next;
    }

    public void ServeStateChanged(ServeState next, string reason)
    {
        news.ServeStateChanged(next, reason);
        Count($"serve:{serve}->{next}");
        if (next == ServeState.Degraded)
        {
            // From here on it reads the record once a second.
            parts.Process.UninformedUntil = parts.Process.Engine.Elapsed;
        }

        serve = next;
        if (parts.Process.IsDead)
        {
            return;
        }

        parts.Machine.SuspendedAt = next == ServeState.Suspended ? parts.World.Engine.Elapsed : null;
    }

    public void RecordChanged(VolumeRecord record)
    {
        news.RecordChanged(record);
        if (record.SecondaryState != SecondaryState.InSync && record.Primary == parts.Node && !parts.Process.IsDead && record.Term == parts.World.Lives.Term)
        {
            parts.World.Lives.ServesWhatItHas(parts.Machine);
        }
    }

    public void Checkpointed(CheckpointReport report)
    {
        news.Checkpointed(report);
        if (parts.Process.IsDead)
        {
            return;
        }

        Count($"event:{name} checkpoint");
        if (role == Role.Primary)
        {
            parts.World.Checkpoints.Told(parts.Machine, report);
        }
        else if (parts.Machine.Agent!.Volume.Secondary is { } secondary)
        {
            parts.World.Checkpoints.Closed(parts.Machine, secondary.Replica, report);
        }
    }

    public void CheckpointWanted(CheckpointReason reason) => news.CheckpointWanted(reason);

    public void ResyncChanged(Rep.ResyncProgress progress)
    {
        news.ResyncChanged(progress);
        if (parts.Process.IsDead)
        {
            return;
        }

        if (progress.Mode != Rep.AttachMode.Recopy)
        {
            // The resync copies this disk over the secondary, so the writes that it lost with its power are now lost on both.
            parts.World.Lives.ServesWhatItHas(parts.Machine);
        }
        else if (progress.State == Rep.ResyncState.Completed)
        {
            parts.Machine.HasLostWrites = false;
        }
    }

    public void VerifyEnded(Rep.VerifyProgress progress)
    {
        news.VerifyEnded(progress);
        if (!parts.Process.IsDead)
        {
            parts.World.Verifies.Ended(parts.Machine, progress);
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
