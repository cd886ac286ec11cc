using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Volumes.Consumers;

/// <summary>
/// Finds out whether a pod on a node uses a volume's claim. It lists the pods of that node and namespace on demand, and caches no pods.
/// </summary>
internal sealed class PodChecker(IKubernetes api, ClusterWatch cluster, WorkQueue queue, OperatorOptions options, TimeProvider time)
    : IDisposable
{
    /// <summary>A tenant chooses the size of its pods, so the checks must not load the API server with many pages at a time.</summary>
    internal const int MaxPagesInMemory = 4;

    /// <summary>The server must begin to send a page within the request's timeout.</summary>
    internal const int PageSize = 16;

    private const string MirrorAnnotation = "kubernetes.io/config.mirror";

    /// <summary>A node's next check waits this long after one that found no pod. An agent then causes at most five in a second.</summary>
    private static readonly TimeSpan PauseAfterRefusal = TimeSpan.FromMilliseconds(200);

    /// <summary>The rebuild of a lost record waits for the check.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(3);

    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time) { RequestTimeout = RequestTimeout };
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes =
        new(api, StorageResources.PersistentVolumes, time) { RequestTimeout = RequestTimeout };

    /// <summary>One check for each node at a time, so that one agent cannot delay the checks of other nodes.</summary>
    private readonly ConcurrentDictionary<string, SemaphoreSlim> turns = new(StringComparer.Ordinal);
    private readonly SemaphoreSlim pageSlots = new(MaxPagesInMemory);

    public IReadOnlyDictionary<string, PodCheck> Results(PodChecks checks) => checks.Results(time);

    /// <summary>Returns at once. A check outlives the reconcile, and its result queues the volume.</summary>
    public void Start(Resource<ReplicatedVolume> volume, PodChecks checks, ConsumerPlan plan)
    {
        IEnumerable<string> nodes = plan.PodsToCheck.Concat(plan.PodsToWatch.Where(n => !Results(checks).ContainsKey(n)));
        foreach (string node in nodes.Where(n => checks.TryBegin(n, time)))
        {
            _ = RunAsync(volume, checks, node);
        }
    }

    public void Dispose() => pageSlots.Dispose();

    private async Task RunAsync(Resource<ReplicatedVolume> volume, PodChecks checks, string node)
    {
        SemaphoreSlim turn = turns.GetOrAdd(node, _ => new(1));
        await turn.WaitAsync();
        PodCheck result;
        try
        {
            result = await CheckAsync(volume, node, CancellationToken.None);
        }
        catch (Exception e)
        {
            result = new(HasPod: null, $"the operator cannot check its pods: {e.Message}");
        }

        checks.End(node, result, time);
        queue.Add(volume.Key);
        await Task.Delay(result.HasPod == true ? TimeSpan.Zero : PauseAfterRefusal, time);
        turn.Release();
    }

    private async Task<PodCheck> CheckAsync(Resource<ReplicatedVolume> volume, string node, CancellationToken token)
    {
        if (!options.Csi)
        {
            return new(false, "the operator runs without CSI. Set the chart's value csi.enabled");
        }

        if (volume.Key.Namespace != options.Namespace)
        {
            return new(false, $"pods can use only volumes of the namespace {options.Namespace}");
        }

        if (await ClaimOfAsync(volume, token) is not { } claim)
        {
            return new(
                false,
                $"it belongs to no claim. Bind a claim to a PersistentVolume named {volume.Key.Name}, "
                + $"or annotate the volume with {DriverMarks.ClaimAnnotation}=NAMESPACE/NAME");
        }

        return await pods.AnyAsync(Pods.OnNode(node, claim.Namespace), PageSize, pageSlots, pod => Uses(pod, claim.Name), token)
            ? PodCheck.Found
            : new(false, $"no pod on that node uses the claim {claim}") { IsAbandoned = IsKubeletLost(node) };
    }

    /// <summary>A kubelet can create a mirror pod in any namespace, so that proves nothing.</summary>
    internal static bool Uses(Resource<Pod> pod, string claim) =>
        !pod.Value.HasFinished && pod.Claims().Contains(claim) && pod.Metadata.Annotations?.ContainsKey(MirrorAnnotation) != true;

    /// <summary>The node was deleted, or this operator or Kubernetes has given up on it.</summary>
    private bool IsKubeletLost(string node) => cluster.Nodes.Where(n => n.Key.Name == node).All(
        n => LostNodeTaint.IsOn(n.Value) || n.Value.Status?.Conditions?.Any(c => c is { Type: "Ready", Status: "Unknown" }) == true);

    /// <summary>The PersistentVolume has priority, because it can be bound to another claim later.</summary>
    internal async Task<ObjectKey?> ClaimOfAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        if (await persistentVolumes.FindAsync(new("", volume.Key.Name), token) is { Value: var persistent }
            && persistent.VolumeName() == volume.Key.Name)
        {
            // A released volume still names its deleted claim, whose name a new claim may have.
            return persistent.Status?.Phase is not ("Released" or "Failed")
                && persistent.Spec.ClaimRef is { NamespaceProperty.Length: > 0, Name.Length: > 0 } bound
                ? new(bound.NamespaceProperty, bound.Name)
                : null;
        }

        return volume.Value.Metadata.Annotations?.GetValueOrDefault(DriverMarks.ClaimAnnotation)?.Split('/') is [var space, var name]
            && VolumeRules.IsName(space) && name.Length is > 0 and <= Pods.MaxClaimNameLength
            ? new(space, name)
            : null;
    }
}
