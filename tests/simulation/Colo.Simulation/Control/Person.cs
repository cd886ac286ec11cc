using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Control;

/// <summary>The user. After the last fault, the user reads the status and follows its advice.</summary>
internal sealed class Person(SimWorld world)
{
    private static readonly string[] Damage =
        ["checksum is wrong", "is another file", "old copy was", "is refused:", "disk is inconsistent", "is at write"];

    /// <summary>True if the only copy that may serve is reported as damaged. Only the user may then accept data loss.</summary>
    public bool MustDecide()
    {
        if (world.Operator!.Situation == VolumeState.RecordLost)
        {
            return world.Machines.Any(m => IsDamage(m.Agent?.Volume.Fault));
        }

        if (world.Arbiter.Record is not { } record
            || world.Operator.Situation
                is not (VolumeState.PrimaryLost or VolumeState.Promoting or VolumeState.PrimaryUnprepared))
        {
            return false;
        }

        return IsDamage(ReplicaOf(record.Primary).Fault) && !IsBufferThere(world.Machine(record.Primary));
    }

    /// <summary>The machine still has the last checkpoint that it was promoted to.</summary>
    private static bool IsBufferThere(Machine machine) =>
        machine.Agent!.Volume.Fault!.Contains("buffer of an unfinished failover was lost", StringComparison.Ordinal)
        && machine.Buffers.Pairs.ContainsKey(machine.Buffers.Record.Epoch);

    public async Task HelpAsync(SimProcess watcher)
    {
        if (world.Operator!.Situation is VolumeState.Promoting or VolumeState.PrimaryLost
            && (world.Operator.Message.Contains("holds no checkpoint", StringComparison.Ordinal)
                || world.Operator.Message.Contains("checkpoints had stopped", StringComparison.Ordinal)
                || world.Operator.Message.Contains("its last checkpoint", StringComparison.Ordinal)))
        {
            world.TakeLatestWrite();
            await watcher.Time.DelayAsync(TimeSpan.FromSeconds(1));
        }

        if (world.Intent.Failover is not { AcceptDataLoss: true } && (WaitsForNodeWithoutCopy() || HasSwappedRoles())
            && (world.Arbiter.Stored ?? world.Arbiter.Record) is { } stored)
        {
            world.Trace.Log("the user forces the failover that the status names");
            world.Coverage.Count("end:forced after a restore or an edit");
            world.Forced.Accept(stored.Term, asksForLatest: true);
            world.Intent = world.Intent with
            {
                Failover = new FailoverRequest(stored.Term, RecoveryPoint.LatestWrite, SimWorld.Uid, AcceptDataLoss: true),
            };
            await watcher.Time.DelayAsync(TimeSpan.FromSeconds(1));
        }

        if (world.Intent.Resync is null && world.Copies.Skip(1).FirstOrDefault(copy => DamageOf(copy.Node) is not null) is { } damaged)
        {
            world.Trace.Log($"the user rebuilds the copy of {damaged.Node}: {DamageOf(damaged.Node)}");
            world.Coverage.Count("end:copy rebuilt");
            world.Intent = world.Intent with { Resync = damaged.Node };
            await watcher.Time.DelayAsync(TimeSpan.FromSeconds(1));
        }
    }

    /// <summary>
    /// The restored or emptied object has the finalizer of a node without a copy, whose pool may be unmounted for all that the control
    /// plane knows.
    /// The primary has restarted or lost its secondary, and cannot record that, so it does not prove that it has the newest copy.
    /// </summary>
    private bool WaitsForNodeWithoutCopy() =>
        world.Operator!.Situation == VolumeState.RecordLost
        && world.Arbiter.Record is { } newest && (world.Arbiter.Stored?.Revision ?? 0) < newest.Revision
        && ReplicaOf(newest.Primary).Primary?.Replica.ServeState is ServeState.Suspended or ServeState.Confirming
        && world.Arbiter.Finalizers.Any(node => world.Machine(node).Medium is null
            && world.Operator.Message.Contains($"Waiting for {node}, which may hold the newest copy", StringComparison.Ordinal));

    /// <summary>The control plane takes the edited record for the real one, so it cannot correct it.</summary>
    private bool HasSwappedRoles() =>
        world.Operator!.Situation == VolumeState.PrimaryLost && world.Arbiter.TrustedSwap is not null
        && world.Operator.Message.Contains("--accept-data-loss", StringComparison.Ordinal);

    private string? DamageOf(string node)
    {
        Replica primary = ReplicaOf(world.Arbiter.Record!.Primary);
        string? refusal = primary.Primary is null ? null : primary.Status().Peers.FirstOrDefault(peer => peer.Node == node)?.AttachFailure;
        return new[] { ReplicaOf(node).Fault, refusal }.FirstOrDefault(IsDamage);
    }

    private static bool IsDamage(string? reason) => reason is not null && Damage.Any(d => reason.Contains(d, StringComparison.Ordinal));

    private Replica ReplicaOf(string node) => world.Machine(node).Agent!.Volume;
}
