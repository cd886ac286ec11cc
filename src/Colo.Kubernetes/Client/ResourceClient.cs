using System.Net.Http.Headers;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using k8s;

namespace Colo.Kubernetes;

public sealed record ListOptions
{
    /// <summary>Null or empty: all namespaces.</summary>
    public string? Namespace { get; init; }

    public string? LabelSelector { get; init; }

    public string? FieldSelector { get; init; }
}

/// <summary>
/// Reads and writes objects of one type. Failures throw <see cref="ApiException"/>. The client never retries, because only the caller
/// knows whether its write is still valid.
/// </summary>
public sealed class ResourceClient<T>(IKubernetes client, ResourceType<T> type, TimeProvider? time = null)
{
    private const int PageSize = 500;

    /// <summary>Well above etcd's limit for one object.</summary>
    private const int MaxObjectBytes = 8 << 20;

    private static readonly JsonSerializerOptions WithoutEscapes = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    private readonly ApiRequests requests = new(client, time ?? TimeProvider.System);

    public ResourceType<T> Type { get; } = type;

    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(15);

    /// <summary>A linearizable read. Throws <see cref="ApiErrorKind.NotFound"/>.</summary>
    public Task<Resource<T>> GetAsync(ObjectKey key, CancellationToken token) =>
        SendAsync(HttpMethod.Get, Type.ObjectPath(key), null, token);

    public async Task<Resource<T>?> FindAsync(ObjectKey key, CancellationToken token)
    {
        try
        {
            return await GetAsync(key, token);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
        {
            return null;
        }
    }

    public Task<ResourceList<T>> ListAsync(ListOptions options, CancellationToken token) =>
        new CollectionReader<T>(requests, Type, options).ListAsync(PageSize, RequestTimeout, token);

    /// <summary>
    /// Yields the readable objects and keeps only one page in memory. Throws <see cref="ApiErrorKind.Expired"/> if the enumeration
    /// outlasts the resource version of the first page (about five minutes).
    /// </summary>
    public async IAsyncEnumerable<Resource<T>> EnumerateAsync(
        ListOptions options, int pageSize, [EnumeratorCancellation] CancellationToken token)
    {
        await foreach (ListPage<T> page in new CollectionReader<T>(requests, Type, options).PagesAsync(pageSize, RequestTimeout, token))
        {
            foreach (Resource<T> resource in page.Items)
            {
                yield return resource;
            }
        }
    }

    /// <summary>Searches page by page, like <see cref="EnumerateAsync"/>. A page may be as long as one object.</summary>
    /// <param name="pageSlots">Limits the pages that all searches keep in memory. A long search waits for a slot before each page, so it
    /// does not block the others.</param>
    public async Task<bool> AnyAsync(
        ListOptions options, int pageSize, SemaphoreSlim pageSlots, Predicate<Resource<T>> matches, CancellationToken token)
    {
        CollectionReader<T> reader = new(requests, Type, options) { MaxPageBytes = MaxObjectBytes };
        await using IAsyncEnumerator<ListPage<T>> pages = reader.PagesAsync(pageSize, RequestTimeout, token).GetAsyncEnumerator(token);
        while (true)
        {
            await pageSlots.WaitAsync(token);
            try
            {
                await pages.MoveNextAsync();
                bool isFound = pages.Current.Items.Exists(matches);
                if (isFound || pages.Current.Continue is null)
                {
                    return isFound;
                }

                // The enumerator keeps its page until it has read the next one.
                pages.Current.Items.Clear();
            }
            finally
            {
                pageSlots.Release();
            }
        }
    }

    public Task<Resource<T>> CreateAsync(string? inNamespace, JsonNode document, CancellationToken token) =>
        SendAsync(HttpMethod.Post, Type.CollectionPath(inNamespace), Json(document, "application/json"), token);

    /// <summary>A metadata.resourceVersion in the document makes the write conditional.</summary>
    public Task<Resource<T>> ReplaceAsync(ObjectKey key, JsonNode document, string? subresource, CancellationToken token) =>
        SendAsync(HttpMethod.Put, Type.ObjectPath(key, subresource),
            Json(document, "application/json", isConditional: HasVersion(document)), token);

    /// <summary>RFC 7396. A metadata.resourceVersion in it makes it conditional.</summary>
    public Task<Resource<T>> MergePatchAsync(ObjectKey key, JsonNode patch, string? subresource, CancellationToken token) =>
        SendAsync(HttpMethod.Patch, Type.ObjectPath(key, subresource),
            Json(patch, "application/merge-patch+json", isConditional: HasVersion(patch)), token);

    /// <summary>RFC 6902. A failed test is <see cref="ApiErrorKind.Invalid"/>.</summary>
    public Task<Resource<T>> JsonPatchAsync(ObjectKey key, JsonArray patch, string? subresource, CancellationToken token) =>
        SendAsync(HttpMethod.Patch, Type.ObjectPath(key, subresource),
            Json(patch, "application/json-patch+json", isConditional: patch.Any(NamesVersion)), token);

    public Task<bool> DeleteAsync(ObjectKey key, string? uid, CancellationToken token) => DeleteAsync(key, uid, null, token);

    /// <summary>Deletes without a grace period. A pod is then removed without the consent of its kubelet.</summary>
    public Task<bool> DeleteAtOnceAsync(ObjectKey key, string uid, CancellationToken token) => DeleteAsync(key, uid, 0, token);

    /// <param name="graceSeconds">Null: the object's own grace period.</param>
    public async Task<bool> DeleteAsync(ObjectKey key, string? uid, int? graceSeconds, CancellationToken token)
    {
        JsonObject options = new() { ["apiVersion"] = "v1", ["kind"] = "DeleteOptions", ["gracePeriodSeconds"] = graceSeconds };
        options["preconditions"] = new JsonObject { ["uid"] = uid };
        using HttpContent content = Json(options, "application/json");
        try
        {
            using ResponseBody body =
                await requests.ReadAsync(HttpMethod.Delete, Type.ObjectPath(key), content, RequestTimeout, MaxObjectBytes, token);
            return true;
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
        {
            return false;
        }
    }

    private async Task<Resource<T>> SendAsync(HttpMethod method, string path, HttpContent? content, CancellationToken token)
    {
        using (content)
        {
            using ResponseBody body = await requests.ReadAsync(method, path, content, RequestTimeout, MaxObjectBytes, token);
            try
            {
                return ObjectJson.Read(body.Span, Type);
            }
            catch (Exception e) when (e is not (OutOfMemoryException or ApiException))
            {
                throw new ApiException(ApiErrorKind.Malformed, $"{method} {path}: not readable: {e.Message}", inner: e);
            }
        }
    }

    private static bool HasVersion(JsonNode document) => document["metadata"]?["resourceVersion"] is not null;

    private static bool NamesVersion(JsonNode? step) => (string?)step?["path"] == "/metadata/resourceVersion";

    /// <summary>Escapes like the API server, which compares strings in a patch's "test" byte by byte.</summary>
    private static ByteArrayContent Json(JsonNode document, string mediaType, bool isConditional = false)
    {
        string text = document.ToJsonString(WithoutEscapes)
            .Replace("<", "\\u003c", StringComparison.Ordinal)
            .Replace(">", "\\u003e", StringComparison.Ordinal)
            .Replace("&", "\\u0026", StringComparison.Ordinal);
        ByteArrayContent content = new(Encoding.UTF8.GetBytes(text));
        content.Headers.ContentType = new MediaTypeHeaderValue(mediaType);
        if (isConditional)
        {
            // The client's transport may send it again, because it can be applied only once.
            content.Headers.Add("Idempotency-Key", "resourceVersion");
        }

        return content;
    }
}
