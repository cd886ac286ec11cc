using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Drains;

/// <summary>
/// Ends the drain of the last node that can run the operator. The chart's disruption budget keeps one pod there, because its replacement
/// finds no node. That pod is needed until it has removed every guard. It then deletes itself, which no budget prevents.
/// </summary>
internal sealed partial class OperatorPods(
    IKubernetes api, DrainGuards guards, OperatorOptions options, TimeProvider time, ILogger<OperatorPods> log)
{
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(3);

    /// <summary>The scheduler assigns a node much sooner, if one fits.</summary>
    private static readonly TimeSpan SchedulingTimeout = TimeSpan.FromSeconds(10);

    private static readonly string[] ReleaseLabels = ["app.kubernetes.io/name", "app.kubernetes.io/instance"];

    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private long checkedAt = time.GetTimestamp();

    /// <summary>A cordon alone leaves no pod without a node. An upgrade does, but its pods belong to a new ReplicaSet.</summary>
    public static bool ReplacesEvicted(Resource<Pod> pending, IEnumerable<Resource<Pod>> scheduled) =>
        scheduled.Any(pod => pod.Controller()?.Uid == pending.Controller()?.Uid);

    /// <summary>Call this only while no node has or needs a guard.</summary>
    public async Task LeaveIfStrandedAsync(IReadOnlyCollection<string> drainingNodes, CancellationToken token)
    {
        if (drainingNodes.Count == 0 || time.GetElapsedTime(checkedAt) < CheckInterval)
        {
            return;
        }

        checkedAt = time.GetTimestamp();
        Resource<Pod>[] all = await ListAsync(token);
        Resource<Pod>[] scheduled = [.. all.Where(pod => pod.Value.Spec.NodeName is not null)];

        if (all.Any(pod => FindsNoNode(pod) && ReplacesEvicted(pod, scheduled))
            && scheduled.All(pod => drainingNodes.Contains(pod.Value.Spec.NodeName!, StringComparer.Ordinal)))
        {
            foreach (Resource<Pod> pod in scheduled)
            {
                Leaving(log, pod.Key.Name, pod.Value.Spec.NodeName!);
                await pods.DeleteAsync(pod.Key, pod.Uid, token);
            }
        }
    }

    private async Task<Resource<Pod>[]> ListAsync(CancellationToken token)
    {
        Resource<JsonObject> template = await guards.TemplateAsync(token);
        string release = string.Join(',', ReleaseLabels.Select(key => $"{key}={template.Value["metadata"]?["labels"]?[key]}"));
        ListOptions own = new() { Namespace = options.Namespace, LabelSelector = $"{release},app.kubernetes.io/component=operator" };
        return [.. (await pods.ListAsync(own, token)).Items.Where(pod => !pod.IsBeingDeleted && !pod.Value.HasFinished)];
    }

    private bool FindsNoNode(Resource<Pod> pod) => pod.Value.Spec.NodeName is null
        && time.GetUtcNow().UtcDateTime - pod.Metadata.CreationTimestamp?.ToUniversalTime() > SchedulingTimeout;

    [LoggerMessage(2701, LogLevel.Information, "deleting the operator's pod {Pod}, so that the drain of its last node {Node} can end")]
    private static partial void Leaving(ILogger log, string pod, string node);
}
