using Colo.Contracts;
using Microsoft.Extensions.Logging;
using k8s;

namespace Colo.Kubernetes;

/// <summary>
/// Caches one collection by list and watch. The cache may lag, but it never shows an object that did not exist, and it catches up on
/// deletions after a reconnect. Only one <see cref="RunAsync"/> may run at a time.
/// </summary>
public sealed class Informer<T>
{
    private const int RefusalsBeforeRelist = 3;

    /// <summary>An attempt costs an absent server nothing, and a leader continues with this cache as soon as the server is back.</summary>
    private static readonly TimeSpan LongestReconnect = TimeSpan.FromSeconds(3);

    private readonly CollectionReader<T> reader;
    private readonly ResourceType<T> type;
    private readonly InformerOptions options;
    private readonly TimeProvider time;
    private readonly ILogger log;
    private readonly Backoff backoff;
    private readonly ResourceCache<T> cache;
    private readonly TaskCompletionSource synced = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The resource version for the next watch. Null if a list is needed first.</summary>
    private string? version;
    private int refusals;
    private int failuresInARow;
    private long lastActivity;
    private long lastList;
    private int lists;
    private int watches;

    public Informer(IKubernetes client, ResourceType<T> type, InformerOptions options, TimeProvider time, ILogger log)
    {
        cache = new(type, type.Budget, resource => TenantOf?.Invoke(resource) ?? options.TenantOf(resource.Key));
        cache.Changed += change => Notify(change.Key, () => Changed?.Invoke(change));
        cache.Refused += OnRefused;
        reader = new CollectionReader<T>(new ApiRequests(client, time), type, options);
        this.type = type;
        this.options = options;
        this.time = time;
        this.log = log;
        backoff = new Backoff(options.MinBackoff, options.MaxBackoff);
    }

    /// <summary>
    /// Raised in order, after the cache is updated. The first list counts as creations. Handlers block the watch, so they should only
    /// enqueue the key. Their exceptions are logged.
    /// </summary>
    public event Action<ResourceChange<T>>? Changed;

    public event Action<UnreadableObject>? Unreadable;

    /// <summary>Names the tenant whose share an object takes, if that is not its namespace. No tenant must be able to choose it.</summary>
    public Func<Resource<T>, string?>? TenantOf { get; init; }

    public UnknownObjects Unknown => cache.Unknown;

    public Task Synced => synced.Task;

    /// <summary>Time since the last event, bookmark or list. Null before the first list.</summary>
    public TimeSpan? SilentFor => Volatile.Read(ref lastActivity) is var last and not 0 ? time.GetElapsedTime(last) : null;

    internal (int Lists, int Watches) Requests => (Volatile.Read(ref lists), Volatile.Read(ref watches));

    public Resource<T>? Get(ObjectKey key) => cache.Get(key);

    /// <summary>Returns a snapshot, which is reused until an object changes.</summary>
    public IReadOnlyList<Resource<T>> List() => cache.List();

    public async Task RunAsync(CancellationToken token)
    {
        while (!token.IsCancellationRequested)
        {
            try
            {
                if (version is null)
                {
                    await ListAsync(token);
                }

                if (!await WatchAsync(token))
                {
                    // A server or proxy that closes each watch at once must not cause a tight loop.
                    await WaitAsync(backoff.WithJitter(++failuresInARow), token);
                }
            }
            catch (ApiException e)
            {
                HandleFailure(e);
                TimeSpan delay = backoff.WithJitter(++failuresInARow, e.RetryAfter);
                await WaitAsync(e.Kind == ApiErrorKind.Unreachable && delay > LongestReconnect ? LongestReconnect : delay, token);
            }
            catch (OperationCanceledException) when (token.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // No response, however malformed, may stop the informer.
                HandleFailure(new ApiException(ApiErrorKind.Malformed, e.Message, inner: e));
                await WaitAsync(backoff.WithJitter(++failuresInARow), token);
            }
        }
    }

    private async Task ListAsync(CancellationToken token)
    {
        Interlocked.Increment(ref lists);
        string listed = await reader.ListAsync(options.PageSize, options.RequestTimeout, cache.BeginList, cache.Apply, token);
        RecordActivity();
        cache.EndList();
        (version, lastList) = (listed, time.GetTimestamp());
        log.Listed(type.Plural, cache.List().Count, listed);
        synced.TrySetResult();
    }

    /// <summary>Returns false if the watch ended early and without any event.</summary>
    private async Task<bool> WatchAsync(CancellationToken token)
    {
        Interlocked.Increment(ref watches);
        TimeSpan serverTimeout = options.WatchTimeout * (1 + Random.Shared.NextDouble());
        using WatchStream<T> stream = await reader.WatchAsync(version!, serverTimeout, options.RequestTimeout, options.IdleTimeout, token);
        long opened = time.GetTimestamp();
        bool receivedAny = false;
        while (await NextAsync(stream, token) is { } watchEvent)
        {
            receivedAny = true;
            failuresInARow = 0;
            refusals = 0;
            RecordActivity();
            Apply(watchEvent);
            version = watchEvent.ResourceVersion;
        }

        TimeSpan lasted = time.GetElapsedTime(opened);
        log.WatchEnded(type.Plural, lasted, version!);
        if (SilentFor > options.WatchTimeout && SilentFor > options.IdleTimeout)
        {
            // A server that was restored from a backup may accept a watch from a version that it has not reached, and send nothing.
            log.Relisting(type.Plural, "the watch gets neither events nor bookmarks");
            version = null;
        }
        else if (cache.MayHaveRoomAgain && time.GetElapsedTime(lastList) >= options.WatchTimeout)
        {
            version = null;
        }

        return receivedAny || lasted >= options.IdleTimeout || lasted >= options.WatchTimeout;
    }

    /// <summary>
    /// A broken watch resumes without a list, unless the server has a lower version by then. It was restored in that case. If the
    /// server cannot be reached for that check, <see cref="HandleFailure"/> causes a list.
    /// </summary>
    private async ValueTask<WatchEvent<T>?> NextAsync(WatchStream<T> stream, CancellationToken token)
    {
        try
        {
            return await stream.NextAsync(token);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Unreachable)
        {
            if (!await reader.HasReachedAsync(version!, options.RequestTimeout, token))
            {
                throw;
            }

            log.WatchResumes(type.Plural, e.Message);
            return null;
        }
    }

    private void Apply(WatchEvent<T> watchEvent)
    {
        if (watchEvent.Applied is { } applied)
        {
            cache.Apply(applied);
        }
        else if (watchEvent.Deleted is { } deleted)
        {
            cache.Remove(deleted);
        }
    }

    private void HandleFailure(ApiException e)
    {
        if (e.Kind == ApiErrorKind.Expired)
        {
            log.Relisting(type.Plural, e.Message);
            version = null;
            return;
        }

        log.InformerFailed(type.Plural, e.Kind, e.Message);
        if (e.Kind == ApiErrorKind.Unreachable || ++refusals >= RefusalsBeforeRelist)
        {
            // The server may have been restored from a backup. It then rejects our newer version, or waits silently until it reaches it.
            refusals = 0;
            version = null;
        }
    }

    private void RecordActivity() => Volatile.Write(ref lastActivity, time.GetTimestamp());

    private void OnRefused(UnreadableObject unreadable)
    {
        log.UnreadableObject(type.Plural, unreadable.Key, unreadable.Reason);
        Notify(unreadable.Key, () => Unreadable?.Invoke(unreadable));
    }

    private void Notify(ObjectKey key, Action handlers)
    {
        try
        {
            handlers();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            log.HandlerFailed(e, type.Plural, key);
        }
    }

    /// <summary>After a cancellation, the loop ends by itself.</summary>
    private async Task WaitAsync(TimeSpan delay, CancellationToken token) =>
        await Task.Delay(delay, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
}
