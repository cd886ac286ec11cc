using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Drains;

/// <summary>
/// A guard is an idle pod on one node, and a PodDisruptionBudget that forbids its eviction. The agent's pod cannot serve as one, because
/// drain tools skip the pods of a DaemonSet. The chart's PodTemplate owns both objects, so an uninstall removes them.
/// </summary>
internal sealed class DrainGuards(IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<DrainGuards> log)
{
    private const string NamePrefix = "colo-drain-guard-";

    /// <summary>Label on a drain guard. Identifies the node that it guards.</summary>
    private const string NodeLabel = "colo.dev/guarded-node";

    /// <summary>A pod that does not run at this age is replaced. A node's shutdown leaves it Failed, or its template was wrong.</summary>
    private static readonly TimeSpan StartTimeout = TimeSpan.FromMinutes(1);

    private static readonly ResourceType<JsonObject> Templates = new("", "v1", "podtemplates");

    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time);
    private readonly ResourceClient<JsonObject> budgets = new(api, Pods.Budgets, time);
    private readonly ResourceClient<JsonObject> templates = new(api, Templates, time);
    private readonly Informer<Pod> cachedPods = new(api, Pods.Type, Selection(options), time, log);
    private readonly Informer<JsonObject> cachedBudgets = new(api, Pods.Budgets, Selection(options), time, log);

    public Task Synced => Task.WhenAll(cachedPods.Synced, cachedBudgets.Synced);

    /// <summary>Includes guards of which only the pod or the budget exists.</summary>
    public IEnumerable<string> Names =>
        cachedPods.List().Select(p => p.Key.Name).Union(cachedBudgets.List().Select(b => b.Key.Name), StringComparer.Ordinal);

    public static string NameFor(string node) => NamePrefix + LabelValueFor(node);

    public Task WatchAsync(CancellationToken token) => Together.RunAsync(token, cachedPods.RunAsync, cachedBudgets.RunAsync);

    public Resource<Pod>? PodOn(string node) => cachedPods.Get(KeyFor(node));

    public bool Protects(string node) =>
        PodOn(node) is { IsBeingDeleted: false, Value.Status.Phase: "Running" } && cachedBudgets.Get(KeyFor(node)) is not null;

    public async Task EnsureAsync(string node, CancellationToken token)
    {
        if (cachedBudgets.Get(KeyFor(node)) is null)
        {
            await budgets.CreateAsync(options.Namespace, BudgetFor(node, await TemplateAsync(token)), token);
        }

        if (PodOn(node) is not { } pod)
        {
            await pods.CreateAsync(options.Namespace, PodFor(node, await TemplateAsync(token)), token);
        }
        else if (pod.Value.Status?.Phase != "Running" && AgeOf(pod) > StartTimeout)
        {
            await pods.DeleteAtOnceAsync(pod.Key, pod.Uid, token);
        }
    }

    public async Task RemoveAsync(string name, CancellationToken token)
    {
        ObjectKey key = new(options.Namespace, name);
        await pods.DeleteAsync(key, uid: null, graceSeconds: 0, token);
        await budgets.DeleteAsync(key, uid: null, token);
    }

    private static InformerOptions Selection(OperatorOptions options) =>
        new() { Namespace = options.Namespace, LabelSelector = NodeLabel, IsTrusted = true };

    /// <summary>A node's name can be too long for a label. A shortened one can have a dot before a hyphen, which no name may.</summary>
    private static string LabelValueFor(string node) =>
        VolumeFinalizers.OfNode(node)[VolumeFinalizers.NodePrefix.Length..].Replace(".-", "-", StringComparison.Ordinal);

    private static JsonObject BudgetFor(string node, Resource<JsonObject> template) => new()
    {
        ["metadata"] = MetadataFor(node, template),
        ["spec"] = new JsonObject
        {
            ["minAvailable"] = 1,
            ["selector"] = new JsonObject { ["matchLabels"] = new JsonObject { [NodeLabel] = LabelValueFor(node) } },
        },
    };

    private static JsonObject PodFor(string node, Resource<JsonObject> template)
    {
        JsonNode spec = template.Value["template"]!["spec"]!.DeepClone();
        spec["nodeName"] = node;
        return new() { ["metadata"] = MetadataFor(node, template), ["spec"] = spec };
    }

    private static JsonNode MetadataFor(string node, Resource<JsonObject> template)
    {
        JsonNode metadata = template.Value["template"]!["metadata"]?.DeepClone() ?? new JsonObject();
        metadata["name"] = NameFor(node);
        (metadata["labels"] ??= new JsonObject())[NodeLabel] = LabelValueFor(node);

        // Without --force, kubectl drain stops at a pod that has no controller.
        metadata["ownerReferences"] = new JsonArray(JsonSerializer.SerializeToNode(
            new { apiVersion = "v1", kind = "PodTemplate", name = template.Key.Name, uid = template.Uid, controller = true }));
        return metadata;
    }

    private ObjectKey KeyFor(string node) => new(options.Namespace, NameFor(node));

    private TimeSpan? AgeOf(Resource<Pod> pod) => time.GetUtcNow().UtcDateTime - pod.Metadata.CreationTimestamp?.ToUniversalTime();

    internal Task<Resource<JsonObject>> TemplateAsync(CancellationToken token) =>
        templates.GetAsync(new(options.Namespace, options.DrainGuard), token);
}
