using System.Text.Json.Nodes;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

/// <summary>The objects of one type, as raw JSON.</summary>
internal sealed class ClusterObjects(ClusterConnection cluster, string group, string plural, string kind, string version = "v1")
{
    private readonly ResourceClient<JsonObject> client = cluster.Of<JsonObject>(new(group, version, plural));

    public static ClusterObjects Claims(ClusterConnection cluster) => new(cluster, "", "persistentvolumeclaims", "PersistentVolumeClaim");

    public static ClusterObjects PersistentVolumes(ClusterConnection cluster) => new(cluster, "", "persistentvolumes", "PersistentVolume");

    /// <summary>The spec of the PersistentVolume of each volume that has one.</summary>
    public static async Task<Dictionary<string, JsonNode>> PersistentSpecsAsync(ClusterConnection cluster, CancellationToken token) =>
        (await PersistentVolumes(cluster).ListAsync(token) ?? []).Select(persistent => persistent.Value["spec"]!)
            .Where(spec => (string?)spec["csi"]?["driver"] == Cluster.Claims.Driver)
            .DistinctBy(spec => (string)spec["csi"]!["volumeHandle"]!, StringComparer.Ordinal)
            .ToDictionary(spec => (string)spec["csi"]!["volumeHandle"]!, StringComparer.Ordinal);

    /// <returns>Null if the cluster does not have this type.</returns>
    public async Task<IReadOnlyList<Resource<JsonObject>>?> ListAsync(CancellationToken token) =>
        (await cluster.ListIfServedAsync(client.Type, new(), token))?.Items;

    /// <returns>Null if the list fails, for example because the user lacks the right.</returns>
    public Task<IReadOnlyList<Resource<JsonObject>>?> TryListAsync(ListOptions options, CancellationToken token) =>
        cluster.TryListAsync(client.Type, options, token);

    public Task<Resource<JsonObject>?> FindAsync(ObjectKey key, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, () => client.FindAsync(key, token));

    /// <summary>Adds the type and the name to the document.</summary>
    /// <returns>The new object, or the one that has this name already.</returns>
    public Task<Resource<JsonObject>> EnsureAsync(ObjectKey key, JsonObject document, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, async () =>
        {
            (document["apiVersion"], document["kind"]) = (client.Type.ApiVersion, kind);
            if (key.Name is { Length: > 0 })
            {
                (document["metadata"] ??= new JsonObject())["name"] = key.Name;
            }

            try
            {
                return await client.CreateAsync(key.Namespace, document, token);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.AlreadyExists)
            {
                return await client.GetAsync(key, token);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                throw new CommandException(ExitCode.Failed, $"the {kind} {key} cannot be created: {e.Message}");
            }
        });

    public Task PatchAsync(ObjectKey key, JsonArray patch, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, () => client.JsonPatchAsync(key, patch, subresource: null, token));

    public Task DeleteAsync(Resource<JsonObject> found, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, () => client.DeleteAsync(found.Key, found.Uid, token));
}
