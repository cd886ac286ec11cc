using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Vms;

/// <summary>
/// The PodDisruptionBudget that makes a drain wait for one VM. It exists before the drain, so a slow or absent operator delays a drain
/// instead of missing it. The pod owns it. Not thread-safe.
/// </summary>
internal sealed class EvictionBudget(IKubernetes api, TimeProvider time, TimeSpan requestTimeout)
{
    /// <summary>The operator does not watch the budgets. It replaces one that was deleted within this time.</summary>
    private static readonly TimeSpan RenewalInterval = TimeSpan.FromMinutes(5);
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<JsonObject> budgets = new(api, Pods.Budgets, time) { RequestTimeout = requestTimeout };
    private (string PodUid, bool IsWanted, long At, TimeSpan ValidFor) last = ("", false, 0, TimeSpan.Zero);

    /// <summary>The last attempt to delete the budget has failed, and a retry may work.</summary>
    public bool Lingers { get; private set; }

    /// <returns>Why the budget could not be changed, or null. That must not hold up the VM.</returns>
    public async Task<string?> ApplyAsync(Resource<VmPod> primary, bool isWanted, CancellationToken token)
    {
        if ((last.PodUid, last.IsWanted) == (primary.Uid, isWanted) && time.GetElapsedTime(last.At) < last.ValidFor)
        {
            return null;
        }

        (string? failure, Lingers) = (null, false);
        try
        {
            await (isWanted
                ? budgets.CreateAsync(primary.Key.Namespace, ManifestFor(primary), token)
                : (Task)budgets.DeleteAsync(primary.Key, uid: null, token));
        }
        catch (ApiException e)
        {
            Lingers = !isWanted && e.IsTransient;
            failure = e.Kind == ApiErrorKind.AlreadyExists ? null : $"The disruption budget {primary.Key} is not updated: {e.Message}";
        }

        last = (primary.Uid, isWanted, time.GetTimestamp(), failure is null ? RenewalInterval : RetryPause);
        return failure;
    }

    private static JsonObject ManifestFor(Resource<VmPod> pod) => new()
    {
        ["metadata"] = new JsonObject
        {
            ["name"] = pod.Key.Name,
            ["labels"] = LabelsOf(pod, VmPods.NamespaceLabel, VmPods.NameLabel),
            ["ownerReferences"] = new JsonArray(
                new JsonObject { ["apiVersion"] = "v1", ["kind"] = "Pod", ["name"] = pod.Key.Name, ["uid"] = pod.Uid }),
        },
        ["spec"] = new JsonObject
        {
            ["minAvailable"] = 1,
            ["selector"] = new JsonObject { ["matchLabels"] = LabelsOf(pod, VmPods.UidLabel, VmPods.TokenLabel) },
        },
    };

    private static JsonObject LabelsOf(Resource<VmPod> pod, params string[] names) =>
        new(pod.Metadata.Labels.Where(label => names.Contains(label.Key, StringComparer.Ordinal))
            .Select(label => KeyValuePair.Create(label.Key, (JsonNode?)label.Value)));
}
