using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;

namespace Colo.Kubernetes;

internal sealed class CollectionReader<T>(ApiRequests requests, ResourceType<T> type, ListOptions options)
{
    /// <summary>The page size to fall back to if an unpaged list is too long.</summary>
    private const int LargestPage = 500;

    /// <summary>Enough for 4,000 objects of 8 KiB. A longer page is read again with a smaller page size.</summary>
    public int MaxPageBytes { get; init; } = 32 << 20;

    /// <summary>
    /// Reads a consistent list in pages. If the resource version expires between pages, it retries without paging. That costs the server
    /// more, but cannot expire.
    /// </summary>
    public async Task<ResourceList<T>> ListAsync(int pageSize, TimeSpan timeout, CancellationToken token)
    {
        try
        {
            return await ListPagesAsync(pageSize, timeout, token);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Expired)
        {
            return await ListPagesAsync(0, timeout, token);
        }
    }

    public async Task<WatchStream<T>> WatchAsync(string version, TimeSpan serverTimeout, TimeSpan timeout, TimeSpan idle,
        TimeProvider time, CancellationToken token)
    {
        string path = Query()
            .Append("&watch=true&allowWatchBookmarks=true&resourceVersion=").Append(Uri.EscapeDataString(version))
            .Append(CultureInfo.InvariantCulture, $"&timeoutSeconds={(int)Math.Ceiling(serverTimeout.TotalSeconds)}")
            .ToString();
        HttpResponseMessage response = await requests.OpenAsync(path, timeout, token);
        return await WatchStream<T>.OpenAsync(response, type, idle, time, token);
    }

    /// <summary>Reads one object at most. False if the server's version is lower, or cannot be compared.</summary>
    public async Task<bool> HasReachedAsync(string version, TimeSpan timeout, CancellationToken token) =>
        ulong.TryParse(version, CultureInfo.InvariantCulture, out ulong known)
        && ulong.TryParse((await ReadPageAsync(1, null, timeout, token)).ResourceVersion, CultureInfo.InvariantCulture, out ulong reached)
        && reached >= known;

    public async IAsyncEnumerable<ListPage<T>> PagesAsync(int pageSize, TimeSpan timeout, [EnumeratorCancellation] CancellationToken token)
    {
        string? next = null;
        int size = pageSize;
        do
        {
            ListPage<T>? page = null;
            while (page is null)
            {
                try
                {
                    page = await ReadPageAsync(size, next, timeout, token);
                }
                catch (ApiException e) when (e.Kind == ApiErrorKind.TooLong && size != 1)
                {
                    size = size == 0 ? LargestPage : size / 2;
                }
            }

            next = page.Continue;
            yield return page;
        }
        while (next is not null);
    }

    private async Task<ResourceList<T>> ListPagesAsync(int pageSize, TimeSpan timeout, CancellationToken token)
    {
        List<Resource<T>> items = [];
        List<UnreadableObject> unreadable = [];
        string version = "";
        await foreach (ListPage<T> page in PagesAsync(pageSize, timeout, token))
        {
            items.AddRange(page.Items);
            unreadable.AddRange(page.Unreadable);
            version = page.ResourceVersion;
        }

        return new ResourceList<T>(items, version) { Unreadable = unreadable };
    }

    private async Task<ListPage<T>> ReadPageAsync(int pageSize, string? next, TimeSpan timeout, CancellationToken token)
    {
        StringBuilder query = Query();
        if (pageSize > 0)
        {
            query.Append(CultureInfo.InvariantCulture, $"&limit={pageSize}");
        }

        if (next is not null)
        {
            query.Append("&continue=").Append(Uri.EscapeDataString(next));
        }

        using ResponseBody body = await requests.ReadAsync(HttpMethod.Get, query.ToString(), null, timeout, MaxPageBytes, token);
        return ListPage<T>.Parse(body.Span, type);
    }

    private StringBuilder Query()
    {
        StringBuilder query = new StringBuilder(type.CollectionPath(options.Namespace)).Append('?');
        if (!string.IsNullOrEmpty(options.LabelSelector))
        {
            query.Append("&labelSelector=").Append(Uri.EscapeDataString(options.LabelSelector));
        }

        if (!string.IsNullOrEmpty(options.FieldSelector))
        {
            query.Append("&fieldSelector=").Append(Uri.EscapeDataString(options.FieldSelector));
        }

        return query;
    }
}
