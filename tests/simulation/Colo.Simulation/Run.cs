using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Checks;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.Guests;
using Colo.Simulation.Mutants;
using Colo.Simulation.Snapshots;
using Colo.Simulation.World;

namespace Colo.Simulation;

/// <summary>The result of one seed.</summary>
/// <param name="Failure">Null if every check passed.</param>
/// <param name="Hash">Hash of the whole trace.</param>
internal sealed record RunResult(
    long Seed, string? Failure, string Hash, long Steps, TimeSpan Simulated, long Writes, Coverage Coverage, IReadOnlyList<Fault> Faults,
    IReadOnlyCollection<string> LastLines);

/// <summary>Runs one seed. Faults are injected for a while. After that the volume must recover within a time limit.</summary>
internal sealed class Run
{
    private static readonly TimeSpan FaultPeriod = TimeSpan.FromSeconds(60);

    /// <summary>Time limit from the last fault to Protected. It allows for the longest retries and timeouts.</summary>
    private static readonly TimeSpan Recovery = TimeSpan.FromSeconds(180);

    /// <summary>A primary that has lost writes waits this long for a secondary whose agent answers.</summary>
    private static readonly TimeSpan LongWait = TimeSpan.FromMinutes(10);

    private readonly SimWorld world;
    private readonly Injector injector;
    private readonly List<Revert> reverts;
    private readonly TimeSpan faultPeriod;

    /// <summary>A resync or read repair follows these errors, so the copies must still be equal at the end.</summary>
    private long repairedErrors;

    private Run(SimWorld world, IReadOnlyList<Fault> faults, TimeSpan faultPeriod)
    {
        (this.world, this.faultPeriod) = (world, faultPeriod);
        injector = new(world, [.. faults.Where(f => !Schedule.IsRevert(f))]);
        reverts = [.. faults.Where(Schedule.IsRevert).Select(f => new Revert(world, f))];
    }

    private long PrimaryDiskErrors => world.PrimaryDiskErrors;

    public static async Task<RunResult> OfAsync(
        long seed, Mutant mutant, IReadOnlyCollection<int> without, TextWriter? live, bool addsChecksums)
    {
        Profile profile = addsChecksums ? Profile.Of(seed) with { HasChecksums = true } : Profile.Of(seed);
        (IReadOnlyList<Fault> drawn, TimeSpan period) = profile switch
        {
            { HasSingleLoss: true } when SingleLoss.Of(seed) is var single => (single, SingleLoss.PeriodOf(single)),
            { HasOutages: true } => ([], TimeSpan.Zero),
            { HasSnapshots: true } => (SnapshotFaults.Of(seed, FaultPeriod), FaultPeriod),
            { ChangesCopies: true } => (CopyChanges.Of(seed, FaultPeriod), FaultPeriod),
            { HasBuffersInPool: true } => (BufferLoss.Of(seed), BufferLoss.Period),
            { HasMoves: true } => (Evacuations.FaultsOf(seed, Schedule.Of(seed, FaultPeriod)), FaultPeriod),
            { HasDamage: true } => ([], FaultPeriod),
            _ => (Schedule.Of(seed, FaultPeriod), FaultPeriod),
        };
        drawn = profile.HasChecksums ? DamageFaults.AddTo(drawn, profile, seed, period) : drawn;
        IReadOnlyList<Fault> faults = [.. drawn.Where(f => !without.Contains(f.Number))];
        using SimWorld world = new(seed, profile, mutant, live);
        Run run = new(world, faults, period);
        string? failure = null;
        try
        {
            world.Engine.Soon(run.Begin);
            await world.Engine.RunAsync();
            failure = world.Violation?.Message;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            failure = world.Violation?.Message ?? $"{e.GetType().Name}: {e}";
        }

        RunResult result = new(
            seed, failure, world.Trace.Hash, world.Engine.Steps, world.Engine.Elapsed,
            world.Guests.Sum(g => g.Writes) + world.Users.Writes + world.Vms.Writes, world.Coverage, faults,
            [.. world.Trace.Last]);
        await world.KillAllAsync();
        return result;
    }

    private void Begin()
    {
        world.Start();
        injector.Begin();
        reverts.ForEach(revert => revert.Begin());
        SimProcess watcher = world.NewProcess("watcher");
        world.Own(watcher, WatchAsync(watcher));
        world.Own(watcher, LookAsync(watcher));
        world.Own(watcher, world.Profile.HasMoves ? Evacuations.RunAsync(world, watcher, faultPeriod) : Task.CompletedTask);
        world.Own(watcher, world.Profile.HasSnapshots ? world.SnapshotChecks.RunAsync(watcher) : Task.CompletedTask);
        world.Own(watcher, world.Profile.HasChecksums ? world.Damage.RunAsync(watcher) : Task.CompletedTask);
    }

    private async Task WatchAsync(SimProcess watcher)
    {
        await (world.Profile.HasOutages ? new Outages(world, watcher, IsProtected).RunAsync() : watcher.Time.DelayAsync(faultPeriod));
        world.Trace.Log("no more faults");
        injector.End();
        world.Users.Calm();
        world.Vms.Calm();
        world.Snapshots.IsCalm = true;

        // A busy guest would soon overwrite a block at which a resync has stopped.
        bool isIdle = world.Profile.HasDamage && world.NewDice("idle recovery").Chance(0.7);
        foreach (Guest guest in isIdle ? world.Guests : [])
        {
            guest.IsPaused = true;
        }

        if (world.Volume.Spec.Replicas == 1)
        {
            await SingleCopyChecks.SettleAsync(world, watcher, Recovery);
            world.SetReplicas(world.Profile.Copies);
        }

        if (!await RecoverAsync(watcher, mayRefuse: !world.Profile.HasSingleLoss))
        {
            return;
        }

        foreach (Revert revert in reverts)
        {
            long errors = PrimaryDiskErrors;
            await revert.RunAsync();
            repairedErrors += revert.Kind == FaultKind.PoolStaysFull ? PrimaryDiskErrors - errors : 0;
            if (!await RecoverAsync(watcher, mayRefuse: false))
            {
                return;
            }
        }

        long earlierErrors = PrimaryDiskErrors;
        if (world.HasFronts
            && !await (world.HasVms ? world.Vms.FinishAsync(watcher, Recovery) : world.Users.FinishAsync(watcher, Recovery)))
        {
            world.Violated(new("14 recovery", $"the volume is Protected, but its user cannot write: {world.Arbiter.Record}"));
            return;
        }

        repairedErrors += PrimaryDiskErrors - earlierErrors;
        await QuiesceAsync(watcher);
    }

    /// <summary>Waits until the volume is Protected. Returns false if the run has ended.</summary>
    /// <param name="mayRefuse">The faults may have damaged the only copy.</param>
    private async Task<bool> RecoverAsync(SimProcess watcher, bool mayRefuse)
    {
        // A primary may need this long to notice that its secondary's machine has restarted.
        await watcher.Time.DelayAsync(2 * SimNetwork.PeerSilence);
        TimeSpan limit = world.Engine.Elapsed + Recovery;
        Person person = new(world);
        bool hasWaitedLong = false;
        while (!IsProtected())
        {
            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(250));
            if (mayRefuse && person.MustDecide())
            {
                // The product has rejected the only copy as damaged, which is a correct result.
                world.Coverage.Count("end:refused");
                world.End();
                return false;
            }

            await person.HelpAsync(watcher);

            hasWaitedLong |= WaitsForUnusableSecondary() || WaitsForRejectingCandidate();
            if (world.Engine.Elapsed > limit + (hasWaitedLong ? LongWait : default))
            {
                world.Violated(new(
                    "14 recovery",
                    $"{Recovery.TotalSeconds} s after the last fault the volume is {world.Operator!.Situation}: "
                    + $"{world.Arbiter.Record}"));
                return false;
            }
        }

        return true;
    }

    private bool WaitsForUnusableSecondary() =>
        world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record
        && world.Machine(record.Primary).Agent?.Volume.Primary is { Replica.Takeover.WaitsForReachableSecondary: true }
        && record.Candidates.Any(node => world.Machine(node).Agent?.Volume is { HasReplica: false } or { Fault: not null });

    /// <summary>An older copy rejects its check as a candidate, and gets that time before one that may have lost writes.</summary>
    private bool WaitsForRejectingCandidate() =>
        world.Operator!.Situation == VolumeState.TakingOver && world.Arbiter.Record is { Candidates: { Count: > 1 } candidates } record
        && candidates.Any(node => world.Machine(node).Lineage?.Record.Knows(record.Content) == false)
        && candidates.Any(node => world.Machine(node).Boot > 1);

    /// <summary>All wanted copies are in sync, and the primary has no other peer.</summary>
    private bool IsProtected() =>
        world.Operator!.Situation == VolumeState.Protected && world.Arbiter.Record is { NextSecondary: "" } record
        && record.Candidates.Count == world.Volume.Spec.Replicas - 1 && record.Candidates.Count == record.Secondaries.Count
        && world.Sizes.HasGrown()
        && world.Machine(record.Primary).Agent!.Volume.Status().Peers.All(peer => !peer.Connected || record.IsInSync(peer.Node));

    /// <summary>Pauses the guests, then checks every sector and compares all copies.</summary>
    private async Task QuiesceAsync(SimProcess watcher)
    {
        TimeSpan limit = world.Engine.Elapsed + Recovery;
        foreach (Guest guest in world.Guests)
        {
            guest.IsPaused = true;
        }

        Guest serving = world.Guests.Single(g => g.Node == world.Arbiter.Record!.Primary);
        while (!IsProtected() || !serving.IsIdle || world.Verifies.IsRunning(world.Machine(serving.Node)) || !await serving.ReadAllAsync())
        {
            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(250));
            serving = world.Guests.Single(g => g.Node == world.Arbiter.Record!.Primary);
            if (world.Engine.Elapsed > limit)
            {
                world.Violated(
                    new("14 recovery",
                        $"the guest on {serving.Node} cannot read its disk or waits for an answer, or a verify runs forever"));
                return;
            }
        }

        world.Coverage.Count("end:protected");
        if (world.Profile.HasSingleLoss && world.Machines.FirstOrDefault(m => m.Medium!.DropCache()) is { } hiding)
        {
            world.Violated(new("9 the replicas are equal", $"{hiding.Node} has some writes only in its page cache"));
            return;
        }

        foreach (Machine copy in IsProtected() && PrimaryDiskErrors == repairedErrors ? world.Copies[1..] : [])
        {
            int[] one = Content.ValuesOf(world.Machine(world.Arbiter.Record!.Primary).Medium!.Content);
            int[] other = Content.ValuesOf(copy.Medium!.Content);
            int differing = Enumerable.Range(0, one.Length).FirstOrDefault(s => one[s] != other[s], -1);
            if (differing >= 0)
            {
                world.Violated(new(
                    "9 the replicas are equal", $"sector {differing} holds {one[differing]}, and {other[differing]} on {copy.Node}"));
                return;
            }

            world.Coverage.Count("check:equal");
        }

        ChecksumEnding checksums = new(world, watcher, Recovery);
        await (world.Profile.HasDamage ? checksums.RepairAsync() : Task.CompletedTask);
        await (world.Profile.HasSnapshots ? new SnapshotEnding(world, watcher, Recovery).RunAsync() : Task.CompletedTask);
        await (world.Profile.HasChecksums ? checksums.LosePowerAsync() : Task.CompletedTask);
        world.End();
    }

    /// <summary>Runs the periodic checks, including reads of the secondary VM.</summary>
    private async Task LookAsync(SimProcess watcher)
    {
        Dice dice = world.NewDice("view");
        while (true)
        {
            await watcher.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromMilliseconds(900)));
            Machine machine = dice.Pick(world.Machines);
            Bounds.Check(world, machine);
            world.Verifies.Check(machine);
            int first = dice.Below(world.Registers.Count - 64);

            // A secondary VM in lockstep writes to its view, and checks it by itself.
            if (!world.HasVms && machine.IsRunning && !machine.Process!.IsPaused && machine.Agent!.Volume.Secondary is { } secondary)
            {
                world.Own(machine.Process, world.Checkpoints.LookAsync(machine, secondary.Replica, first, 64));
            }
        }
    }
}
