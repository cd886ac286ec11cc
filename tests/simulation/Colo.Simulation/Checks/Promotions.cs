using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariants 2, 3 and 8: reads the whole disk at each promotion, and checks every sector against the recovery point.</summary>
internal sealed class Promotions(SimWorld world, Registers registers, CheckpointChecks checkpoints)
{
    private const int PieceBytes = 64 << 10;
    private const int Tries = 40;

    private ReplicaSpec? lastBegun;

    /// <summary>Term of the last promotion.</summary>
    public long Term { get; private set; } = 1;

    public TimeSpan PromotedAt { get; private set; }

    /// <summary>A failover has served the last checkpoint. Later writes are gone, also from the copy of a former primary.</summary>
    public bool HasRolledBack { get; private set; }

    /// <summary>Allows the loss of unflushed writes after a power loss. Called only when no other copy can restore them.</summary>
    public void AcceptLostWrites(Machine machine)
    {
        if (machine.HasLostWrites && !world.Profile.HasSingleLoss)
        {
            machine.HasLostWrites = false;
            registers.LosePower();
            world.Trace.Log($"{machine.Node} serves a disk that lost power");
        }
    }

    /// <summary>An agent may complete its commit and die while this check still reads. The next agent then reports no promotion.</summary>
    public Task CheckInterruptedAsync(Machine machine, SimProcess process) =>
        machine is { State: { Promoting: false, Spec: var spec }, Medium: { } medium } && spec == lastBegun && spec.Term > Term
            ? PromotedAsync(machine, spec, new SimDisk(process, medium.Copy(), new DiskFaults(), world.DiskDice(machine)))
            : Task.CompletedTask;

    public async Task PromotedAsync(Machine machine, ReplicaSpec spec, IBlockDevice served)
    {
        // Only a promotion that may discard writes changes the model, so only such a check must be completed after an interruption.
        lastBegun = spec.RecoveryPoint == RecoveryPoint.LastCheckpoint || world.Forced.MayMissWrites(machine) ? spec : lastBegun;
        byte[] disk = new byte[world.Profile.DiskBytes];
        bool isRead = true;
        for (int at = 0; at < served.LengthBytes && isRead; at += PieceBytes)
        {
            isRead = await ReadAsync(served, at, disk.AsMemory(at, (int)Math.Min(PieceBytes, served.LengthBytes - at)));
        }

        if (world.IsDeadAgent(machine) || spec.Term < Math.Max(Term, world.Arbiter.Record!.Term))
        {
            // The record has named another primary since, perhaps while the disk was read. This one will be fenced before it serves.
            return;
        }

        if (spec.Term == Term && machine.IsReverted && !machine.Lineage!.Record.Knows(world.Arbiter.Record.Content))
        {
            // The node repeats its promotion with an older copy. The record rejects that copy before it serves.
            return;
        }

        if (world.Arbiter.TrustedSwap is { } edited && (edited.Term, edited.Primary) == (spec.Term, machine.Node))
        {
            world.Coverage.Count("case:the primary of an edited record is opened");
            world.Forced.ObeysSwap(world.Arbiter.Record, edited);
            world.Arbiter.AdoptSwap();
        }

        world.Sizes.Promoted(machine, served.LengthBytes);
        int[]? values = isRead ? Content.ValuesOf(disk) : null;
        bool isUnknown = world.Forced.IsUnknown(machine, spec.Term);
        int[]? beforeResync = world.Forced.Promotes(machine, spec.Term, values);

        // A copy that awaits a resync is promoted to its earlier content. That must have every write, unless a rollback is recorded.
        bool promisesEveryWrite = world.Arbiter.Record.SecondaryState == SecondaryState.InSync
            && world.Arbiter.Record.RollbackTerm < spec.Term;
        if (isUnknown && values is not null)
        {
            registers.Reset(values, spec.Term);
        }
        else if (machine.State is { FollowerToken: > 0 and var token } && spec.Term > Term && values is not null)
        {
            // The VM checks this disk against its memory.
            world.Vms.PromotedFor(token);
            (HasRolledBack, machine.HasLostWrites) = (true, false);
            registers.Reset(values, spec.Term);
        }
        else if (spec.RecoveryPoint == RecoveryPoint.LastCheckpoint && spec.Term > Term && !promisesEveryWrite
            && (beforeResync is null || (beforeResync.Length == 0 && checkpoints.Has(machine) && !world.Forced.IsLatestAsked(spec.Term))))
        {
            if (world.Arbiter.Record.RollbackTerm < spec.Term)
            {
                world.Violated(new("3 a rollback is recorded", $"{machine.Node} returns to its checkpoint under {world.Arbiter.Record}"));
            }

            HasRolledBack = true;
            registers.Reset(checkpoints.Promoted(machine, values), spec.Term);
            machine.HasLostWrites = false;
        }
        else
        {
            AcceptLostWrites(machine);
            registers.ForgetUnseenPromotion();
            long asked = registers.Tick();
            for (int sector = 0; sector < values?.Length; sector++)
            {
                if (registers.Check(sector, values[sector], asked, settles: true) is { } wrong)
                {
                    world.Violated(
                        new("3 failover gives every acknowledged write", $"{machine.Node} is promoted under term {spec.Term}: {wrong}"));
                    return;
                }

                if (beforeResync is { Length: > 0 } && values[sector] != beforeResync[sector])
                {
                    world.Violated(new(
                        "3 failover gives a consistent disk",
                        $"{machine.Node}, sector {sector}: {values[sector]} instead of {beforeResync[sector]} from before its resync"));
                    return;
                }
            }
        }

        if (spec.Term > Term)
        {
            (Term, PromotedAt) = (spec.Term, world.Engine.Elapsed);
        }

        world.Trace.Log($"{machine.Node} is promoted under term {spec.Term} ({spec.RecoveryPoint})");
    }

    /// <summary>Retries failed reads. Returns false if the range stays unreadable.</summary>
    private static async Task<bool> ReadAsync(IBlockDevice served, long at, Memory<byte> piece)
    {
        for (int i = 0; i < Tries; i++)
        {
            if (await served.ReadAsync(at, piece) == BlockStatus.Ok)
            {
                return true;
            }
        }

        return false;
    }
}
