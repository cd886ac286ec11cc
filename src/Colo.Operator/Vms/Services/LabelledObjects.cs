using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Vms.Services;

/// <summary>Watches and writes the objects of one kind that have <see cref="ServiceManifests.Label"/>. It changes no others.</summary>
/// <param name="namespaces">Empty means all.</param>
internal sealed class LabelledObjects(
    IKubernetes api, ResourceType<JsonElement> type, IEnumerable<string> namespaces, TimeProvider time, ILogger log)
{
    private readonly ResourceClient<JsonElement> client = new(api, type, time);
    private readonly Informer<JsonElement>[] informers =
    [
        .. namespaces.DefaultIfEmpty("").Select(name =>
            new Informer<JsonElement>(api, type, new() { Namespace = name, LabelSelector = ServiceManifests.Label }, time, log)),
    ];

    /// <summary>Queues the VM of each object that changes.</summary>
    public Task WatchAsync(WorkQueue queue, CancellationToken token)
    {
        foreach (Informer<JsonElement> informer in informers)
        {
            informer.Changed += change => queue.Add(change.Key with { Name = VmNameOf((change.Old ?? change.New)!) ?? change.Key.Name });
        }

        return Together.RunAsync(token, [.. informers.Select(informer => (Func<CancellationToken, Task>)informer.RunAsync)]);
    }

    public Resource<JsonElement>? Cached(ObjectKey key) => informers.Select(i => i.Get(key)).FirstOrDefault(found => found is not null);

    /// <summary>Creates the object, or corrects the fields that the manifest has. Others, such as a user's annotations, stay.</summary>
    /// <returns>Null if an object without the label has the name.</returns>
    public async Task<Resource<JsonElement>?> ApplyAsync(ObjectKey key, JsonNode manifest, CancellationToken token)
    {
        if ((Cached(key) ?? await client.FindAsync(key, token)) is not { } found)
        {
            return await client.CreateAsync(key.Namespace, manifest, token);
        }

        if (VmNameOf(found) != (string?)manifest["metadata"]!["labels"]![ServiceManifests.Label])
        {
            return null;
        }

        if (Includes(JsonObject.Create(found.Value), manifest))
        {
            return found;
        }

        return await client.PatchIfUnchangedAsync(found, manifest.AsObject(), subresource: null, token);
    }

    public Task DeleteAsync(ObjectKey key, string vmName, CancellationToken token) =>
        Cached(key) is { IsBeingDeleted: false } found && VmNameOf(found) == vmName
            ? client.DeleteAsync(key, found.Uid, token)
            : Task.CompletedTask;

    private static string? VmNameOf(Resource<JsonElement> resource) => resource.Metadata.Labels.Find(ServiceManifests.Label);

    private static bool Includes(JsonNode? actual, JsonNode? wanted) => (actual, wanted) switch
    {
        (JsonObject all, JsonObject some) => some.All(field => Includes(all[field.Key], field.Value)),
        (JsonArray a, JsonArray b) => a.Count == b.Count && a.Zip(b).All(pair => Includes(pair.First, pair.Second)),
        _ => JsonNode.DeepEquals(actual, wanted),
    };
}
