using System.Text.Json.Nodes;
using Colo.Cli.Installation.Cluster;
using Colo.Kubernetes;

namespace Colo.Cli.Restores;

/// <summary>The PersistentVolume that names a volume, and its claim. After a restore it may still name the claim's former UID.</summary>
internal sealed class RestoredClaim(ClusterConnection cluster, Resource<JsonObject> persistent)
{
    public bool IsProvisioned => (string?)persistent.Value["metadata"]?["annotations"]?["pv.kubernetes.io/provisioned-by"] == Claims.Driver;

    public static async Task<RestoredClaim?> FindAsync(ClusterConnection cluster, string volume, CancellationToken token) =>
        (await ClusterObjects.PersistentVolumes(cluster).ListAsync(token) ?? [])
            .Where(p => p.Value["spec"]?["csi"] is { } csi
                && (string?)csi["driver"] == Claims.Driver && (string?)csi["volumeHandle"] == volume)
            .Select(p => new RestoredClaim(cluster, p))
            .FirstOrDefault();

    /// <summary>Corrects the UID if both objects name each other.</summary>
    /// <returns>The claim, or null if nothing has changed.</returns>
    public async Task<ObjectKey?> RebindAsync(CancellationToken token)
    {
        if (persistent.Value["spec"]?["claimRef"] is not { } reference || (string?)reference["uid"] is not { Length: > 0 } named)
        {
            return null;
        }

        ObjectKey key = new((string)reference["namespace"]!, (string)reference["name"]!);
        Resource<JsonObject>? claim = await ClusterObjects.Claims(cluster).FindAsync(key, token);
        if (claim is null || (string?)claim.Value["spec"]?["volumeName"] != persistent.Key.Name)
        {
            await Console.Error.WriteLineAsync($"The claim {key} is not restored yet. Restore it, and repeat this command.");
            return null;
        }

        if (claim.Uid == named)
        {
            return null;
        }

        JsonArray patch = [Step("test", named), Step("replace", claim.Uid)];
        await ClusterObjects.PersistentVolumes(cluster).PatchAsync(persistent.Key, patch, token);
        return key;
    }

    private static JsonObject Step(string op, string uid) => new() { ["op"] = op, ["path"] = "/spec/claimRef/uid", ["value"] = uid };
}
