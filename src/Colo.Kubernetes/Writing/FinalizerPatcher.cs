using System.Text.Json.Nodes;
using Colo.Contracts;
using k8s;

namespace Colo.Kubernetes;

/// <summary>
/// Adds and removes finalizers with a JSON patch that tests the old list, so that concurrent changes are never lost. Retries conflicts on
/// the latest object.
/// </summary>
public sealed class FinalizerPatcher<T>(IKubernetes client, ResourceType<T> type, TimeProvider time)
{
    private const int MaxAttempts = 10;
    private static readonly Backoff Pauses = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromSeconds(1));

    private readonly ResourceClient<T> objects = new(client, type, time);

    /// <summary>Returns null if the object is gone or being deleted. The caller must then not create anything for it.</summary>
    public Task<Resource<T>?> AddAsync(Resource<T> seen, string finalizer, CancellationToken token) => AddAsync(seen, [finalizer], token);

    /// <summary>Adds all missing finalizers in one patch.</summary>
    public Task<Resource<T>?> AddAsync(Resource<T> seen, IReadOnlyList<string> finalizers, CancellationToken token) => PatchAsync(
        seen,
        present => finalizers.All(present.Contains) ? present : [.. present, .. finalizers.Except(present, StringComparer.Ordinal)],
        isAdded: true,
        token);

    public Task<Resource<T>?> RemoveAsync(Resource<T> seen, Func<string, bool> which, CancellationToken token) =>
        PatchAsync(seen, present => present.Any(which) ? [.. present.Where(f => !which(f))] : present, isAdded: false, token);

    /// <param name="change">Returns the desired finalizers, or the same instance if nothing changes.</param>
    private async Task<Resource<T>?> PatchAsync(
        Resource<T> seen, Func<IList<string>, IList<string>> change, bool isAdded, CancellationToken token)
    {
        Resource<T> latest = seen;
        for (int attempt = 1; ; attempt++)
        {
            if (isAdded && latest.IsBeingDeleted)
            {
                return null;
            }

            IList<string> present = latest.Metadata.Finalizers ?? [], wanted = change(present);

            // Only we remove our finalizer, so a cache that shows it is right. A cache that lacks it may be outdated.
            if (wanted == present && (isAdded || latest != seen))
            {
                return latest;
            }

            try
            {
                if (wanted != present)
                {
                    return await objects.JsonPatchAsync(latest.Key, Patch(latest, present, wanted), null, token);
                }
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                return null;
            }
            catch (ApiException e) when (
                (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.Invalid || e.IsTransient) && attempt < MaxAttempts)
            {
                await Task.Delay(Pauses.WithJitter(attempt, e.RetryAfter), time, token);
            }

            if (await objects.FindAsync(latest.Key, token) is not { } now || now.Uid != seen.Uid)
            {
                return null;
            }

            latest = now;
        }
    }

    /// <summary>A patch cannot test for an absent list, so it tests the resource version in that case.</summary>
    private static JsonArray Patch(Resource<T> latest, IList<string> present, IList<string> wanted) =>
    [
        Operation("test", "/metadata/uid", latest.Uid),
        present.Count == 0
            ? Operation("test", "/metadata/resourceVersion", latest.ResourceVersion)
            : Operation("test", "/metadata/finalizers", ArrayOf(present)),
        Operation("add", "/metadata/finalizers", ArrayOf(wanted)),
    ];

    private static JsonArray ArrayOf(IEnumerable<string> texts) => [.. texts.Select(t => (JsonNode?)t)];

    private static JsonObject Operation(string op, string path, JsonNode value) =>
        new() { ["op"] = op, ["path"] = path, ["value"] = value };
}
