using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Reads what a snapshot remembers of a claim.</summary>
internal static class ClaimOrigins
{
    /// <summary>The PersistentVolume alone decides if its claim is gone, or if the user may not list claims.</summary>
    /// <param name="persistent">The spec of the PersistentVolume. Without it, the result is null.</param>
    public static async Task<SnapshotOrigin?> ReadAsync(
        ClusterConnection cluster, VolumeClaim claim, JsonNode? persistent, CancellationToken token)
    {
        if (persistent is null)
        {
            return null;
        }

        ListOptions named = new() { Namespace = claim.Namespace, FieldSelector = $"metadata.name={claim.Name}" };
        Resource<JsonObject>? bound = (await ClusterObjects.Claims(cluster).TryListAsync(named, token))
            ?.FirstOrDefault(found => found.Uid == (string?)persistent["claimRef"]?["uid"]);
        string? mode = (string?)persistent["volumeMode"];
        string filesystem = (string?)persistent["csi"]?["fsType"] is { Length: > 0 } type ? type : "ext4";
        IEnumerable<string> accessModes = (bound?.Value["spec"] ?? persistent)["accessModes"]!.AsArray().GetValues<string>();
        return new(
            mode, mode == "Filesystem" ? filesystem : null, (string?)persistent["storageClassName"],
            string.Join(',', accessModes.Distinct(StringComparer.Ordinal)), SnapshotOrigin.FormatLabels(bound?.Metadata.Labels));
    }
}
