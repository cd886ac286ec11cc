using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

/// <summary>
/// A stand-in for the control plane of one VM in lockstep. It boots the VM, protects it, and lets the secondary VM take over when the
/// volume's record names its node. It is careless on purpose: it leaves a replaced VM and an out-of-date secondary VM running.
/// </summary>
internal sealed class LockstepVms(SimWorld world)
{
    /// <summary>Longer than any run.</summary>
    private const double NeverSeconds = 3600;

    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(50);

    /// <summary>A secondary VM is dropped if a checkpoint takes this long, or if it has had no primary VM for this long.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(8);

    private readonly Dice dice = world.NewDice("lockstep");
    private readonly Power power = new(world);
    private readonly List<LockstepVm> all = [];
    private LockstepVm? primary;
    private LockstepVm? secondary;
    private TimeSpan primarySeenAt;

    /// <summary>When the secondary VM gets its verdict. Null while the record does not name its node.</summary>
    private TimeSpan? verdictAt;
    private bool isCalm;
    private bool isOver;

    public long Writes => all.Sum(vm => vm.Writes);

    /// <summary>The token of the last VM for which the disk was promoted.</summary>
    public long PromotedToken { get; private set; }

    /// <summary>Such a promotion discards acknowledged writes. That is allowed only after the VM has continued without them.</summary>
    public void PromotedFor(long token)
    {
        PromotedToken = token;
        if (all.Single(vm => vm.Token == token) is { HasLeftColo: false } early)
        {
            world.Violated(new("19 a promotion waits for the secondary VM", $"the disk is promoted for {early}, which still follows"));
        }
    }

    public async Task RunAsync(SimProcess watcher)
    {
        world.Own(watcher, ProvokeAsync(watcher));
        while (!isOver)
        {
            all.FindAll(vm => vm.HasLostNode).ForEach(vm => vm.Kill("its node has failed"));
            if (world.Arbiter.Record is { } record)
            {
                Reconcile(record);
            }

            await watcher.Time.DelayAsync(Step);
        }
    }

    /// <summary>No more provoked failovers.</summary>
    public void Calm() => isCalm = true;

    /// <summary>Stops all VMs. False if they did not run in lockstep again within the time.</summary>
    public async Task<bool> FinishAsync(SimProcess watcher, TimeSpan within)
    {
        (TimeSpan limit, long before) = (world.Engine.Elapsed + within, Writes);
        while (Writes == before || primary is not { IsDead: false } || secondary is not { IsDead: false, Writes: > 0 })
        {
            await watcher.Time.DelayAsync(Step);
            if (world.Engine.Elapsed > limit)
            {
                return false;
            }
        }

        isOver = true;
        all.ForEach(vm => vm.Kill("the run is over"));
        await watcher.Time.DelayAsync(Patience);
        return true;
    }

    private void Reconcile(VolumeRecord record)
    {
        TimeSpan now = world.Engine.Elapsed;
        primarySeenAt = primary is { IsDead: false } ? now : primarySeenAt;
        if (secondary is { IsDead: false } follower)
        {
            if (record.Primary == follower.Machine.Node && follower.HasMemory)
            {
                Decide(follower);
            }
            else if (now - follower.LoadingSince > Patience || now - primarySeenAt > Patience)
            {
                follower.Kill("it is dropped");
            }
        }
        else if (!dice.Chance(0.2))
        {
            // A new VM takes a moment.
        }
        else if (primary is not { IsDead: false })
        {
            (primary = Add(record.Primary)).Boot();
        }
        else if (primary.HasMemory && record.SecondaryState == SecondaryState.InSync && (!primary.MustTakeOver || primary.Writes > 0))
        {
            verdictAt = null;
            (primary.Secondary = secondary = Add(record.Secondary)).Follow();
        }
    }

    /// <summary>Most verdicts come at once, some after a few attempts to promote, and a few never. The volume must then give up.</summary>
    private void Decide(LockstepVm follower)
    {
        verdictAt ??= world.Engine.Elapsed + TimeSpan.FromSeconds(dice.Pick([0, 0, 0, 0.1, 0.1, 0.5, 0.5, 1.5, 4, NeverSeconds]));
        if (world.Engine.Elapsed < verdictAt)
        {
            return;
        }

        if (dice.Chance(0.15))
        {
            world.Coverage.Count("case:a secondary VM dies while its promotion waits");
            follower.Kill("it crashes");
            return;
        }

        primary!.Secondary = null;
        (primary, secondary, follower.MustTakeOver) = (follower, null, true);
        if (!isCalm && dice.Chance(0.25))
        {
            world.Own(world.Operator!.Process, InterruptPromotionAsync(follower));
        }
    }

    /// <summary>Kills the agent at a random moment of the promotion.</summary>
    private async Task InterruptPromotionAsync(LockstepVm follower)
    {
        while (!follower.IsDead && follower.Machine.State is { FollowerToken: 0, Spec.Role: Role.Secondary })
        {
            await world.Engine.DelayAsync(TimeSpan.FromMilliseconds(1));
        }

        await world.Engine.DelayAsync(dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(10)));
        RestartAgent(follower.Machine, after: Step);
    }

    /// <summary>The faults of the schedule rarely hit a protected VM. These failovers do.</summary>
    private async Task ProvokeAsync(SimProcess watcher)
    {
        while (!isCalm)
        {
            if (secondary is { IsDead: false, HasMemory: true }
                && world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record && record.Secondary == secondary.Machine.Node)
            {
                Provoke(record);
            }

            await watcher.Time.DelayAsync(dice.Between(TimeSpan.FromSeconds(2), TimeSpan.FromSeconds(8)));
        }
    }

    private void Provoke(VolumeRecord record)
    {
        switch (dice.Below(3))
        {
            case 0:
                world.Intent = world.Intent with { Failover = new FailoverRequest(record.Term) };
                break;
            case 1:
                world.Intent = world.Intent with { SwitchOverTo = record.Secondary };
                break;
            default:
                RestartAgent(world.Machine(record.Primary), after: dice.Between(Step, Patience));
                break;
        }
    }

    private void RestartAgent(Machine machine, TimeSpan after)
    {
        if (machine.IsRunning && !isCalm)
        {
            world.Trace.Log($"the agent of {machine.Node} is killed");
            power.Kill(machine);
            world.Engine.After(after, () => power.StartAgent(machine));
        }
    }

    private LockstepVm Add(string node)
    {
        all.Add(new(world, world.Machine(node), token: all.Count + 1));
        return all[^1];
    }
}
