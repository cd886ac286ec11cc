using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Control;

/// <summary>
/// Runs the real control loop for the volume. It may be killed at any time. Its successor knows only the record and the agents.
/// </summary>
internal sealed class SimOperator
{
    public const string Node = "control";

    private readonly SimWorld world;
    private readonly SimProcess process;
    private readonly VolumeReconciler reconciler;
    private bool wasHeartbeatLate;

    private SimOperator(SimWorld world)
    {
        this.world = world;
        process = world.NewProcess("operator");
        reconciler = new VolumeReconciler(
            SimWorld.Uid,
            new SimAgents(process, Node, world),
            world.Mutant.Wrap(new SimRecordStore(process, Node, world.Network, world.Arbiter) { IsOfOperator = true }),
            new() { Arbiter = ArbiterLocation.InDirectory(""), NewRecordId = world.NewGeneration, IsStillSilent = IsStillSilentAsync },
            process.Time);
    }

    public SimProcess Process => process;

    public VolumeState? Situation { get; private set; }

    public string Message { get; private set; } = "";

    public static SimOperator Start(SimWorld world)
    {
        SimOperator started = new(world);
        world.Own(started.process, started.RunAsync());
        world.Own(started.process, world.Profile.HasSnapshots ? world.Snapshots.RunControllerAsync(started.process) : Task.CompletedTask);
        return started;
    }

    /// <summary>Starts a former leader that only completes its last plan.</summary>
    public static SimProcess RunOldPlan(SimWorld world, params VolumeAction[] actions)
    {
        SimProcess process = world.NewProcess("former operator");
        ActionExecutor executor = new(
            SimWorld.Uid,
            world.Volume,
            new() { Arbiter = ArbiterLocation.InDirectory("") },
            new SimAgents(process, Node, world),
            new SimRecordStore(process, Node, world.Network, world.Arbiter));
        VolumeObservation seen = new(world.Arbiter.Record, null, [], new Dictionary<string, ObservedAgent>());
        world.Own(process, RunActionsAsync());
        return process;

        async Task RunActionsAsync()
        {
            foreach (VolumeAction action in actions)
            {
                world.Trace.Log($"{process.Name}: {(await executor.DoAsync(action, seen, CancellationToken.None)).Message}");
            }
        }
    }

    private async Task RunAsync()
    {
        ReplicatedVolume volume = world.Volume;
        while (!process.IsDead)
        {
            VolumeIntent intent = world.Intent;
            volume = volume with { Spec = world.Volume.Spec };
            ReconcileRequest request = new(volume, intent)
            {
                Candidates = world.Candidates, Pods = world.Users.Pods, Holders = world.Arbiter.Finalizers,
            };
            VolumeObservation seen = await reconciler.ObserveAsync(request, CancellationToken.None);
            ReconcileDecision decision = await reconciler.PlanAsync(request, seen, CancellationToken.None);
            decision = decision with { Plan = decision.Plan is { } planned ? world.Mutant.Change(planned, decision.Input.Record) : null };
            ChangeFinalizers(nodes => nodes.Union(decision.Nodes));
            VolumeOutcome result = await reconciler.ExecuteAsync(request, decision, CancellationToken.None);
            if (result.Bug is { } bug)
            {
                throw bug;
            }

            string[] named = result.Seen.Record is { } record ? [record.Primary, .. record.Secondaries.Select(copy => copy.Node)] : [];
            ChangeFinalizers(nodes => nodes.Except(result.Deleted.Except(named)));
            volume = volume with { Status = result.Status };
            if (result.Plan is { } plan)
            {
                if (Situation != plan.State)
                {
                    world.Trace.Log($"{process.Name}: {plan.State}: {plan.Message}");
                }

                (Situation, Message) = (plan.State, plan.Message);
                world.Coverage.Count($"situation:{plan.State}");
                if (plan.Hold is { } hold)
                {
                    world.Coverage.Count($"hold:{hold.Name}");
                }

                if (plan.Consent is { } consent)
                {
                    // No simulated agent lies, so the user consents at once.
                    Dictionary<string, string> annotations = new() { [ReportTrust.Annotation] = consent };
                    volume = volume with { Metadata = volume.Metadata with { Annotations = annotations } };
                    world.Trace.Log($"the user trusts {consent}");
                }
            }

            foreach (VolumeEvent happened in result.Events.Where(e => e.IsWarning || e.Reason != Situation.ToString()))
            {
                world.Trace.Log($"{process.Name} {happened.Reason}: {happened.Message}");
                if (!happened.IsWarning)
                {
                    world.Coverage.Count($"action:{happened.Reason}");
                }
            }

            world.Settle(intent, result.Settled);
            await process.Time.DelayAsync(result.Worked ? TimeSpan.FromMilliseconds(1) : result.RequeueAfter);
        }
    }

    /// <summary>There are no Leases here. Every second check of an agent that still runs finds a late heartbeat.</summary>
    private Task<bool> IsStillSilentAsync(string uid, ObservedReplica primary, CancellationToken token)
    {
        wasHeartbeatLate = !wasHeartbeatLate && world.Machines.Any(m => m.Node == primary.Node && m.IsRunning);
        return Task.FromResult(!wasHeartbeatLate);
    }

    /// <summary>Follows the real operator's FinalizerUpdater, but takes no time and never fails.</summary>
    private void ChangeFinalizers(Func<string[], IEnumerable<string>> change)
    {
        if (!process.IsDead)
        {
            world.Arbiter.Finalizers = [.. change(world.Arbiter.Finalizers)];
        }
    }
}
