using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.Drains;

/// <summary>
/// Limits <see cref="NodeInventory.AllowDrainAnnotation"/> to one drain. Its end is stored on the Node, because no operator runs between
/// the shutdown of a cluster and the first uncordon.
/// </summary>
internal sealed class DrainConsent(IKubernetes api, TimeProvider time)
{
    /// <summary>
    /// Annotation on a Node. It says when the operator removes <c>colo.dev/allow-drain</c>: at this time, or at the <c>uncordon</c> once
    /// a drain has begun.
    /// </summary>
    public const string UntilAnnotation = "colo.dev/allow-drain-until";

    private const string Uncordon = "uncordon";

    /// <summary>A user annotates all nodes before the first drain, and may switch some off without one.</summary>
    private static readonly TimeSpan UnusedLifetime = TimeSpan.FromDays(1);

    private readonly ResourceClient<V1Node> nodes = new(api, ResourceTypes.Nodes, time);

    /// <summary>The consent counts only after its end is stored.</summary>
    public static bool Holds(V1Node node) => IsGiven(node) && node.GetAnnotation(UntilAnnotation) == Uncordon;

    public async Task UpdateAsync(Resource<V1Node> node, CancellationToken token)
    {
        string? stored = node.Value.GetAnnotation(UntilAnnotation);
        string? until = IsGiven(node.Value) ? Next(stored, node.Value.IsDraining()) : null;
        if (until == stored)
        {
            return;
        }

        JsonObject annotations = new() { [UntilAnnotation] = until };
        if (until is null)
        {
            annotations[NodeInventory.AllowDrainAnnotation] = null;
        }

        // This subresource gives no access to the node's spec. After a conflict, the next pass has the newer Node.
        await nodes.PatchMetadataIfUnchangedAsync(node, "annotations", annotations, "status", token)
            .OrNullAsync(ApiErrorKind.Conflict, ApiErrorKind.NotFound);
    }

    private static bool IsGiven(V1Node node) => node.GetAnnotation(NodeInventory.AllowDrainAnnotation) == "true";

    /// <summary>Returns null if the consent has ended.</summary>
    private string? Next(string? stored, bool isDraining)
    {
        DateTimeOffset now = time.GetUtcNow();
        bool hasEnded = stored switch
        {
            null => false,
            Uncordon => !isDraining,
            _ => !DateTimeOffset.TryParse(stored, CultureInfo.InvariantCulture, out DateTimeOffset end) || end <= now,
        };
        return hasEnded ? null
            : isDraining ? Uncordon
            : stored ?? (now + UnusedLifetime).ToString("yyyy-MM-ddTHH:mm:ssZ", CultureInfo.InvariantCulture);
    }
}
