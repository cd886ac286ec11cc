using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.LostNodes;

/// <summary>
/// Taints a lost node and deletes its pods that use our volumes, so that their controllers start them on other nodes. Removes the taint
/// when the node's agent is back.
/// </summary>
internal sealed class LostNodeController(
    IKubernetes api, ClusterWatch cluster, KubeletLeases kubelets, StrandedPods stranded, EventRecorder events, TimeProvider time,
    ILogger<LostNodeController> log) : IControllerSource, IReconciler
{
    /// <summary>A pass makes no API call unless a node is lost or back.</summary>
    private static readonly TimeSpan PassInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>The pods of a lost node are listed again, because a volume may fail over late. The pause doubles up to this.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromSeconds(15);

    /// <summary>Limits the load on the API server when a whole zone is lost.</summary>
    private const int MaxConcurrentNodes = 4;

    private readonly ResourceClient<V1Node> nodes = new(api, ResourceTypes.Nodes, time);
    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private readonly MachineProbes machines = new(time);
    private Dictionary<string, Loss> losses = new(StringComparer.Ordinal);

    /// <summary>The failure of one node must not slow the passes for the others.</summary>
    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [ControllerDefinition.OfPasses("lostnode", this, longestRetryDelay: PassInterval)];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        PassFailures failures = new(token);
        foreach (Resource<V1Node> node in cluster.Nodes.Where(n => LostNodeTaint.IsOn(n.Value) && Observe(n.Key.Name).HasAgent))
        {
            await TryAsync(failures, node.Key.Name, () => UntaintAsync(node, token));
        }

        NodeHeartbeats[] observed =
            [.. cluster.Nodes.Select(n => n.Key.Name).Intersect(cluster.Agents.Nodes, StringComparer.Ordinal).Select(Observe)];
        NodeHeartbeats[] lost = cluster.Site.IsShutDown ? [] : [.. NodeLoss.Lost(observed, cluster.RenewalsArriveFor)];
        losses = lost.ToDictionary(n => n.Node, n => losses.GetValueOrDefault(n.Node) ?? new Loss(), StringComparer.Ordinal);
        await Parallel.ForEachAsync(
            lost.Where(n => losses[n.Node].TryBegin(time)),
            new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentNodes, CancellationToken = token },
            async (node, each) => await TryAsync(failures, node.Node, () => FreeAsync(node, failures, each)));
        failures.ThrowIfAny();
        return ReconcileResult.After(PassInterval);
    }

    private NodeHeartbeats Observe(string node)
    {
        AgentNode agent = cluster.Agents.Describe(node);
        KubeletHeartbeat? kubelet = kubelets.Of(node);
        NodeHeartbeats seen = new(node, agent.SilentFor, kubelet)
        {
            UnansweredProbes = machines.Unanswered(
                node, agent is { SilentFor.Ticks: > 0, IsStopping: false } ? agent.Address : null,
                kubelet?.SilentFor < agent.SilentFor ? kubelet.SilentFor : agent.SilentFor),
        };
        return seen.HasAgent ? seen : seen with { IsLostToPrimary = cluster.Volumes.Any(volume => ServesWithout(volume.Value, node)) };
    }

    private bool ServesWithout(ReplicatedVolume volume, string node) =>
        volume.Status is { OtherSecondaries.Count: > 0 } status && VolumeRecordObject.FromCache(volume.DataUid, status) is { } record
        && record.ReplicatesTo(node) && !record.IsInSync(node) && cluster.Agents.Describe(record.Primary).Answers;

    private async Task FreeAsync(NodeHeartbeats lost, PassFailures failures, CancellationToken token)
    {
        IReadOnlyList<StrandedWorkload> found = await stranded.OnAsync(lost.Node, token);
        bool isAlive = NodeLoss.KubeletRenews(lost);
        string cause = isAlive ? $"the agent of {lost.Node} stays away" : $"{lost.Node} is lost";
        if (found.Count == 0 || !(isAlive || await kubelets.IsUnchangedAsync(lost.Node, lost.Kubelet!, token))
            || NodeLoss.IsBack(Observe(lost.Node)))
        {
            return;
        }

        foreach (StrandedWorkload kept in found.Where(w => w.Obstacle is not null))
        {
            foreach (Resource<Pod> pod in kept.Pods.Where(p => losses[lost.Node].Reported.Add(p.Uid)))
            {
                Report(pod, EventReason.KeptOnLostNode, $"{cause}, but the pod is not deleted: {kept.Obstacle}");
            }
        }

        StrandedWorkload[] movable = [.. found.Where(w => w.Obstacle is null)];
        if (movable.Length > 0 && await nodes.GetAsync(new("", lost.Node), token) is var node && !LostNodeTaint.IsOn(node.Value))
        {
            await LostNodeTaint.AddAsync(nodes, node, token);
            log.NodeTainted(lost.Node, LostNodeTaint.Key);
        }

        foreach (StrandedWorkload workload in movable)
        {
            // A webhook may protect one pod. That must not keep other workloads.
            await TryAsync(failures, lost.Node, () => DeleteAsync(workload, lost.Node, cause, token));
        }
    }

    private async Task DeleteAsync(StrandedWorkload workload, string node, string cause, CancellationToken token)
    {
        foreach (Resource<Pod> pod in workload.Pods)
        {
            if (await pods.DeleteAtOnceAsync(pod.Key, pod.Uid, token))
            {
                log.PodFreed(pod.Key.ToString(), node);
                Report(pod, EventReason.DeletedFromLostNode, $"{cause}. The pod is deleted, so that it starts on another node");
            }
        }
    }

    private async Task UntaintAsync(Resource<V1Node> node, CancellationToken token)
    {
        await LostNodeTaint.RemoveAsync(nodes, node, token);
        log.NodeUntainted(node.Key.Name, LostNodeTaint.Key);
    }

    private void Report(Resource<Pod> pod, string reason, string message) =>
        events.Record(Pods.Type.ReferenceTo(pod), EventType.Warning, reason, message);

    /// <summary>A later pass repeats what failed.</summary>
    private async Task TryAsync(PassFailures failures, string node, Func<Task> step)
    {
        if (await failures.TryAsync(step) is { } failure)
        {
            log.LostNodeStepFailed(node, failure.Message);
        }
    }

    private sealed class Loss
    {
        private TimeSpan pause;
        private long listedAt;

        /// <summary>The UIDs of pods that already have an Event about why they stay.</summary>
        public HashSet<string> Reported { get; } = new(StringComparer.Ordinal);

        public bool TryBegin(TimeProvider time)
        {
            if (pause > TimeSpan.Zero && time.GetElapsedTime(listedAt) < pause)
            {
                return false;
            }

            listedAt = time.GetTimestamp();
            pause = new Backoff(PassInterval, LongestPause).After(pause);
            return true;
        }
    }
}
