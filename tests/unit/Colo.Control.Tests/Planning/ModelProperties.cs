using Colo.Contracts;
using CsCheck;

namespace Colo.Control.Tests.Planning;

/// <summary>
/// Runs random histories of kills, freezes, cut links, writes, requests and reconciler crashes against the model. The model throws if an
/// invariant is violated. CsCheck prints the seed and the shortest failing history.
/// </summary>
/// <param name="histories">Number of histories for each claim. The two claims about lost writes get twice as many.</param>
public abstract class ModelProperties(int histories)
{
    private enum What
    {
        Reconcile,
        HalfReconcile,
        Time,
        WriteA,
        WriteB,
        KillA,
        KillB,
        RestartA,
        RestartB,
        FreezeA,
        FreezeB,
        ThawA,
        ThawB,
        CutLink,
        MendLink,
        Finish,
        SwitchOver,
        FailOver,
        Force,
        KillC,
        RestartC,
        Decommission,
        Cordon,
        Uncordon,
        Exclude,
        Admit,
        HangDisk,
        MendDisk,
        Prefer,
        Rebuild,
        Write,
        Freeze,
        SwitchTo,
        Scale,
        Settle,
    }

    private static readonly Gen<What> Event = Gen.Frequency(
        (12, Gen.Const(What.Reconcile)),
        (8, Gen.Const(What.Time)),
        (6, Gen.Const(What.Finish)),
        (20, Gen.Int[0, (int)What.FailOver].Select(i => (What)i)));

    private static readonly Gen<(What What, int Node)> ClusterEvent = Gen.Select(
        Gen.Frequency((3, Event), (2, Gen.Int[(int)What.KillC, (int)What.Rebuild].Select(i => (What)i))), Gen.Int[0, 2]);

    private static readonly Gen<(What What, int Node)> CopiesEvent = Gen.Select(
        Gen.Frequency(
            (12, Event), (8, Gen.Int[(int)What.KillC, (int)What.Settle].Select(i => (What)i)), (2, Gen.Const(What.Write)),
            (1, Gen.Const(What.Settle))),
        Gen.Int[0, 3]);

    private static readonly Gen<What> EventOrForce = Gen.Frequency((20, Event), (1, Gen.Const(What.Force)));

    [Fact]
    public void No_history_makes_two_primaries_of_one_term_or_promotes_a_copy_that_misses_writes() =>
        Gen.Select(Gen.Bool, Event.List[1, 120]).Sample((manual, history) => Run(manual, history), iter: 2 * histories);

    [Fact]
    public void Forced_failovers_never_make_two_primaries_of_one_term() =>
        Gen.Select(Gen.Bool, EventOrForce.List[1, 120]).Sample((manual, history) => Run(manual, history), iter: histories);

    [Fact]
    public void When_everything_works_again_the_volume_becomes_protected() =>
        Gen.Select(Gen.Bool, Event.List[1, 80]).Sample(
            (manual, history) =>
            {
                ModelWorld world = Run(manual, history);
                for (int round = 0; round < 40 && !Settled(world); round++)
                {
                    world.Heal();
                    world.Reconcile(int.MaxValue);
                }

                if (!Settled(world))
                {
                    throw new InvalidOperationException($"stuck in {world.LastPlan!.State}: {world.LastPlan.Message}");
                }
            },
            iter: histories);

    [Fact]
    public void In_a_cluster_whose_nodes_come_and_go_no_history_loses_a_write_or_the_only_copy() =>
        Gen.Select(Gen.Bool, ClusterEvent.List[1, 150]).Sample((manual, history) => RunCluster(manual, history), iter: 2 * histories);

    [Fact]
    public void In_a_cluster_too_the_volume_becomes_protected_when_everything_works_again() =>
        Gen.Select(Gen.Bool, ClusterEvent.List[1, 100]).Sample(
            (manual, history) =>
            {
                ModelWorld world = RunCluster(manual, history);
                for (int round = 0; round < 60 && !Settled(world); round++)
                {
                    world.Heal();
                    world.Reconcile(int.MaxValue);
                }

                if (!Settled(world))
                {
                    throw new InvalidOperationException($"stuck in {world.LastPlan!.State}: {world.LastPlan.Message}");
                }
            },
            iter: histories);

    [Fact]
    public void With_up_to_three_copies_no_history_loses_a_write_and_the_volume_gets_the_copies_that_it_wants() =>
        Gen.Select(Gen.Bool, CopiesEvent.List[1, 150]).Sample(
            (manual, history) =>
            {
                ModelWorld world = new(manual, nodes: 4) { Replicas = 3 };
                Settle(world);
                history.ForEach(step => Apply(world, step.What, world.Agents[step.Node]));
                Array.ForEach(world.Agents, agent => (agent.Cordoned, agent.Excluded) = (false, false));
                Settle(world);
                Settle(world);

                int?[] counts = [world.Record!.Candidates.Count + 1, world.Record.Secondaries.Count + 1, world.Agents.Count(a => a.Opened)];
                if (counts.Any(count => count != world.Replicas) || !world.LastPlan!.IsSteady)
                {
                    throw new InvalidOperationException(
                        $"{string.Join('/', counts)} of {world.Replicas} copies in {world.LastPlan!.State}: {world.LastPlan.Message}");
                }
            },
            iter: 2 * histories);

    private static void Settle(ModelWorld world)
    {
        for (int round = 0; round < 12; round++)
        {
            world.Heal();
            world.Reconcile(int.MaxValue);
            Array.ForEach(world.Agents, world.GuestWrite);
        }
    }

    private static ModelWorld RunCluster(bool manual, List<(What What, int Node)> history)
    {
        ModelWorld world = new(manual, nodes: 3);
        foreach ((What what, int node) in history)
        {
            Apply(world, what, world.Agents[node]);
        }

        return world;
    }

    private static void Apply(ModelWorld world, What what, ModelAgent any)
    {
        switch (what)
        {
            case What.KillC: world.Kill(any); break;
            case What.RestartC: world.Restart(any); break;
            case What.Decommission: world.Decommission(any); break;
            case What.Cordon: any.Cordoned = true; break;
            case What.Uncordon: any.Cordoned = false; break;
            case What.Exclude: any.Excluded = true; break;
            case What.Admit: (any.Excluded, any.Listed) = (false, true); break;
            case What.HangDisk: any.DiskHangs = true; break;
            case What.MendDisk: any.DiskHangs = false; break;
            case What.Prefer: world.PrimaryNode = any.Node; break;
            case What.Rebuild: world.Intent = world.Intent with { Resync = any.Node }; break;
            case What.Write: world.GuestWrite(any); break;
            case What.Freeze: any.Frozen = !any.Frozen; break;
            case What.SwitchTo: world.Intent = world.Intent with { SwitchOverTo = any.Node }; break;
            case What.Scale: world.Replicas = Math.Min(Array.IndexOf(world.Agents, any) + 1, 3); break;
            case What.Settle: Settle(world); break;
            default: Apply(world, what); break;
        }
    }

    private static bool Settled(ModelWorld world) =>
        world.LastPlan is { State: VolumeState.Protected } && world.Record!.SecondaryState == SecondaryState.InSync;

    private static ModelWorld Run(bool manual, List<What> history)
    {
        ModelWorld world = new(manual);
        foreach (What what in history)
        {
            Apply(world, what);
        }

        return world;
    }

    private static void Apply(ModelWorld world, What what)
    {
        ModelAgent a = world["node-a"];
        ModelAgent b = world["node-b"];
        switch (what)
        {
            case What.Reconcile: world.Reconcile(int.MaxValue); break;
            case What.HalfReconcile: world.Reconcile(1); break;
            case What.Time: world.Time(); break;
            case What.WriteA: world.GuestWrite(a); break;
            case What.WriteB: world.GuestWrite(b); break;
            case What.KillA: world.Kill(a); break;
            case What.KillB: world.Kill(b); break;
            case What.RestartA: world.Restart(a); break;
            case What.RestartB: world.Restart(b); break;
            case What.FreezeA: a.Frozen = true; break;
            case What.FreezeB: b.Frozen = true; break;
            case What.ThawA: a.Frozen = false; break;
            case What.ThawB: b.Frozen = false; break;
            case What.CutLink: world.CutLink(); break;
            case What.MendLink: world.MendLink(); break;
            case What.Finish: world.FinishWork(); break;
            case What.SwitchOver: world.Intent = world.Intent with { SwitchOverTo = world.Record?.Secondary }; break;
            case What.FailOver: Ask(world, new FailoverRequest(world.Record?.Term ?? 1)); break;
            case What.Force: Ask(world, new FailoverRequest(world.Record?.Term ?? 1, null, Given.Uid, true)); break;
            default: throw new InvalidOperationException($"no {what}");
        }
    }

    private static void Ask(ModelWorld world, FailoverRequest request) => world.Intent = world.Intent with { Failover = request };
}

public sealed class ShortModelProperties() : ModelProperties(histories: 200);

[Trait("Run", "faults")]
public sealed class LongModelProperties() : ModelProperties(histories: 10_000);
