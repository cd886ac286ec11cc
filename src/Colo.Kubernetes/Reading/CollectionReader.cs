using System.Diagnostics;
using System.Globalization;
using System.Text;

namespace Colo.Kubernetes;

internal sealed class CollectionReader<T>(ApiRequests requests, ResourceType<T> type, ListOptions options)
{
    private const int SmallestPage = 4;

    /// <summary>
    /// Reads a consistent list in pages, and returns its resource version. If that expires between pages, it begins again without paging.
    /// That costs the server more, but cannot expire.
    /// </summary>
    /// <param name="begin">Called before the first object of each attempt.</param>
    public async Task<string> ListAsync(
        int pageSize, TimeSpan timeout, Action begin, Action<ParsedObject<T>> take, CancellationToken token)
    {
        try
        {
            begin();
            return await ListPagesAsync(pageSize, timeout, take, token);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Expired)
        {
            begin();
            return await ListPagesAsync(0, timeout, take, token);
        }
    }

    public async Task<WatchStream<T>> WatchAsync(
        string version, TimeSpan serverTimeout, TimeSpan timeout, TimeSpan idle, CancellationToken token)
    {
        string path = Query()
            .Append("&watch=true&allowWatchBookmarks=true&resourceVersion=").Append(Uri.EscapeDataString(version))
            .Append(CultureInfo.InvariantCulture, $"&timeoutSeconds={(int)Math.Ceiling(serverTimeout.TotalSeconds)}")
            .ToString();
        return new(await requests.OpenAsync(path, timeout, idle, token), type);
    }

    /// <summary>Reads one object at most. False if the server's version is lower, or cannot be compared.</summary>
    public async Task<bool> HasReachedAsync(string version, TimeSpan timeout, CancellationToken token) =>
        ulong.TryParse(version, CultureInfo.InvariantCulture, out ulong known)
        && ulong.TryParse((await ReadPageAsync(1, null, timeout, _ => { }, token)).Version, CultureInfo.InvariantCulture, out ulong reached)
        && reached >= known;

    public async Task<(string Version, string? Continue)> ReadPageAsync(
        int pageSize, string? next, TimeSpan timeout, Action<ParsedObject<T>> take, CancellationToken token)
    {
        using ListPage<T> page = await OpenPageAsync(pageSize, next, timeout, token);
        while (await page.NextAsync(token) is { } item)
        {
            take(item);
        }

        return (page.ResourceVersion, page.Continue);
    }

    /// <param name="timeout">Applies to each wait for the server, so large objects cannot make a page fail.</param>
    public async Task<ListPage<T>> OpenPageAsync(int pageSize, string? next, TimeSpan timeout, CancellationToken token)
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

        return new(await requests.OpenAsync(query.ToString(), timeout, timeout, token), type);
    }

    /// <summary>
    /// The server encodes a whole page before it answers. A page of large objects could time out in every attempt, and keep the server
    /// busy for nothing. So the size of the pages follows their duration.
    /// </summary>
    private async Task<string> ListPagesAsync(int maxSize, TimeSpan timeout, Action<ParsedObject<T>> take, CancellationToken token)
    {
        (int size, string? next) = (maxSize, null);
        while (true)
        {
            Stopwatch watch = Stopwatch.StartNew();
            try
            {
                (string version, next) = await ReadPageAsync(size, next, timeout, take, token);
                if (next is null)
                {
                    return version;
                }
            }
            catch (ApiException e) when (e.IsTransient && CanShrink())
            {
                // The same page is read again, with fewer objects.
            }

            size = CanShrink() ? Math.Max(SmallestPage, size / 5) : watch.Elapsed < timeout / 16 ? Math.Min(maxSize, 2 * size) : size;

            bool CanShrink() => size > SmallestPage && watch.Elapsed > timeout / 4;
        }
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
