using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms;
using k8s.Models;

namespace Colo.Operator.Drains;

/// <summary>Creates and removes the guards that <see cref="DrainPlanner"/> wants. The volumes' own planner moves the copies.</summary>
internal sealed partial class DrainController(
    ClusterWatch cluster, SnapshotWatch snapshots, DrainGuards guards, DrainConsent consent, OperatorPods operatorPods,
    EventRecorder events, OperatorOptions options, TimeProvider time, ILogger<DrainController> log, VmWatch? vms = null)
    : IControllerSource, IReconciler
{
    /// <summary>A pass makes no API call unless a guard or a consent must change, or the last guard is gone in a drain.</summary>
    private static readonly TimeSpan PassInterval = TimeSpan.FromMilliseconds(500);

    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(5);

    /// <summary>An ordinary drain waits only for its switchovers. They end within this time, and are not worth a Warning.</summary>
    private static readonly TimeSpan FirstReportDelay = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(30);

    /// <summary>By node, the time of the next Event about its waiting drain.</summary>
    private readonly Dictionary<string, DateTimeOffset> reportsDue = new(StringComparer.Ordinal);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        ControllerDefinition.OfPasses("drain", this, RetryPause, KeySources.Running(guards.WatchAsync)) with
        {
            Synced = Task.WhenAll(guards.Synced, snapshots.Synced),
        },
    ];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        bool knowsVms = vms?.Synced.IsCompleted != false;
        Dictionary<string, DrainNode> nodes = Observe();
        Dictionary<string, DrainPlan> plans =
            nodes.ToDictionary(n => n.Key, n => DrainPlanner.Plan(n.Value, nodes), StringComparer.Ordinal);
        string[] guarded = [.. plans.Where(p => p.Value.NeedsGuard).Select(p => p.Key)];
        PassFailures failures = new(token);
        foreach (string name in (knowsVms ? guards.Names : []).Except(guarded.Select(DrainGuards.NameFor), StringComparer.Ordinal))
        {
            await failures.TryAsync(() => ChangeAsync(name, guards.RemoveAsync(name, token)));
        }

        foreach (string node in guarded)
        {
            if (await failures.TryAsync(() => ChangeAsync(DrainGuards.NameFor(node), guards.EnsureAsync(node, token))) is { } failure)
            {
                Warn(node, EventReason.DrainGuardFailed, $"A drain of this node would not wait for its volumes: {failure.Message}");
            }
        }

        foreach (Resource<V1Node> node in cluster.Nodes)
        {
            if (await failures.TryAsync(() => consent.UpdateAsync(node, token)) is { } failure)
            {
                Warn(
                    node.Key.Name, EventReason.DrainGuardFailed,
                    $"{NodeInventory.AllowDrainAnnotation} cannot begin or end, because the Node cannot be annotated: {Cause.Of(failure)}");
            }
        }

        ReportWaits(plans);
        failures.ThrowIfAny();
        string[] draining = [.. nodes.Values.Where(node => node.IsDraining).Select(node => node.Name)];
        if (guarded.Length == 0 && !guards.Names.Any() && knowsVms)
        {
            await operatorPods.LeaveIfStrandedAsync(draining, token);
        }

        return ReconcileResult.After(PassInterval);
    }

    private Dictionary<string, DrainNode> Observe()
    {
        ILookup<string, ReplicatedVolume> volumes = cluster.Volumes
            .SelectMany(volume => NodesOf(volume.Value.Status), (volume, node) => (node, volume.Value))
            .ToLookup(copy => copy.node, copy => copy.Value, StringComparer.Ordinal);
        ILookup<string, ReplicatedVolumeSnapshot> held = snapshots.All.Where(one => !one.IsBeingRemoved() && !one.HasCompleteBackup())
            .SelectMany(snapshot => snapshot.Value.Status?.Nodes ?? [], (snapshot, node) => (node, snapshot.Value))
            .ToLookup(copy => copy.node, copy => copy.Value, StringComparer.Ordinal);
        ILookup<string?, string> holders =
            (vms?.Vms ?? []).ToLookup(vm => DrainPlanner.NodeHeldBy(vm.Value.Status), vm => $"{vm.Key}", StringComparer.Ordinal);
        HashSet<string> owned = [.. cluster.Volumes.Select(volume => volume.Value.DataUid)];
        return cluster.Nodes
            .Select(node => new DrainNode(node.Key.Name, [.. volumes[node.Key.Name]])
            {
                Orphans = [.. OrphansOn(node.Key.Name, owned)],
                Snapshots = [.. held[node.Key.Name]],
                Vms = [.. holders[node.Key.Name]],
                IsDraining = node.Value.IsDraining(),
                IsExcluded = cluster.IsExcluded(node.Value),
                IsDrainAllowed = DrainConsent.Holds(node.Value),
                IsReady = node.Value.Status?.Conditions?.Any(c => c is { Type: "Ready", Status: "True" }) == true,
                AgentAnswers = cluster.Agents.Describe(node.Key.Name).Answers,
                IsGuarded = guards.Protects(node.Key.Name),
            })
            .ToDictionary(node => node.Name, StringComparer.Ordinal);
    }

    private IEnumerable<string> OrphansOn(string node, HashSet<string> owned) =>
        from copy in cluster.Agents.Describe(node).Volumes
        where !owned.Contains(copy.Uid)
        where options.WatchNamespaces.Count == 0 || options.WatchNamespaces.Contains(copy.Namespace, StringComparer.Ordinal)
        select $"{copy.Namespace}/{copy.Name}";

    /// <summary>A replica that only a finalizer names has no role. It does not count, because a tenant can write any finalizer.</summary>
    private static IEnumerable<string> NodesOf(ReplicatedVolumeStatus? status) => status is null
        ? []
        : status.Replicas.Where(r => r.Role != Role.None).Select(r => r.Node).Union(status.Nodes(), StringComparer.Ordinal);

    private void ReportWaits(Dictionary<string, DrainPlan> plans)
    {
        reportsDue.RemoveWhere(due => plans.GetValueOrDefault(due.Key)?.WaitReason is null);
        DateTimeOffset now = time.GetUtcNow();
        foreach ((string node, DrainPlan plan) in plans.Where(p => p.Value.WaitReason is not null))
        {
            if (!reportsDue.TryAdd(node, now + FirstReportDelay) && reportsDue[node] <= now)
            {
                reportsDue[node] = now + ReportInterval;
                Warn(node, EventReason.DrainWaits, plan.WaitReason!);
            }
        }
    }

    /// <summary>The guard's pod gets the Event too, because a drain tool names that pod.</summary>
    private void Warn(string node, string reason, string message)
    {
        if (cluster.Node(node) is { } found)
        {
            events.Record(ResourceTypes.Nodes.ReferenceTo(found), EventType.Warning, reason, message);
        }

        if (guards.PodOn(node) is { } pod)
        {
            events.Record(Pods.Type.ReferenceTo(pod), EventType.Warning, reason, message);
        }
    }

    private async Task ChangeAsync(string guard, Task change)
    {
        try
        {
            await change;
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.AlreadyExists or ApiErrorKind.Conflict)
        {
            // The cache does not show the previous pass yet.
        }
        catch (ApiException e)
        {
            GuardNotChanged(log, guard, e.Message);
            throw;
        }
    }

    [LoggerMessage(2700, LogLevel.Warning, "the drain guard {Guard} could not be changed: {Reason}")]
    private static partial void GuardNotChanged(ILogger log, string guard, string reason);
}
