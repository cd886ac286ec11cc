using System.Text.Json.Nodes;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>Keeps new pods off a lost node while Kubernetes still considers it Ready. Other taints are never touched.</summary>
internal static class LostNodeTaint
{
    /// <summary>Taint on a Node. With <c>csi.freePodsOfLostNodes</c>, it keeps new pods off a lost node (NoSchedule).</summary>
    public const string Key = "colo.dev/node-lost";

    public const string Effect = "NoSchedule";

    public static bool IsOn(V1Node node) => IndexIn(node) >= 0;

    public static Task AddAsync(ResourceClient<V1Node> nodes, Resource<V1Node> node, CancellationToken token)
    {
        JsonObject taint = new() { ["key"] = Key, ["effect"] = Effect };
        return PatchAsync(
            nodes, node,
            node.Value.Spec?.Taints is { Count: > 0 }
                ? new() { ["op"] = "add", ["path"] = "/spec/taints/-", ["value"] = taint }
                : new() { ["op"] = "add", ["path"] = "/spec/taints", ["value"] = new JsonArray(taint) },
            token);
    }

    public static Task RemoveAsync(ResourceClient<V1Node> nodes, Resource<V1Node> node, CancellationToken token) =>
        PatchAsync(nodes, node, new() { ["op"] = "remove", ["path"] = $"/spec/taints/{IndexIn(node.Value)}" }, token);

    private static int IndexIn(V1Node node) => node.Spec?.Taints?.ToList().FindIndex(t => t.Key == Key) ?? -1;

    private static async Task PatchAsync(ResourceClient<V1Node> nodes, Resource<V1Node> node, JsonObject step, CancellationToken token)
    {
        JsonObject unchanged = new() { ["op"] = "test", ["path"] = "/metadata/resourceVersion", ["value"] = node.ResourceVersion };
        await nodes.JsonPatchAsync(node.Key, [unchanged, step], subresource: null, token);
    }
}
