using System.Collections.Concurrent;
using System.Threading.Channels;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>
/// Sends status changes to the Watch streams. A watcher stores only the UIDs that changed, so its memory is bounded by the number of
/// volumes. A slow watcher skips intermediate states, but always gets the latest.
/// </summary>
public sealed class StatusBroadcaster
{
    private readonly ConcurrentDictionary<string, VolumeStatus> latest = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, TimeSpan> fastTimeouts = new(StringComparer.Ordinal);
    private readonly Lock guard = new();
    private readonly List<Watcher> watchers = [];
    private long removals;

    public bool IsWatched
    {
        get
        {
            lock (guard)
            {
                return watchers.Count > 0;
            }
        }
    }

    /// <summary>The volumes with a <see cref="FastFailover"/>.</summary>
    public IReadOnlyCollection<string> FastVolumes => [.. fastTimeouts.Keys];

    /// <summary>The shortest timeout of those volumes, or null.</summary>
    public TimeSpan? FastTimeout => fastTimeouts.Min(volume => (TimeSpan?)volume.Value);

    /// <summary>The nodes that share a volume with this one, each with the shortest timeout of a fast failover, or null.</summary>
    public IReadOnlyDictionary<string, TimeSpan?> Partners() => latest
        .SelectMany(
            volume => volume.Value.Peers.Select(peer => peer.Node).Append(volume.Value.Peer?.Node).OfType<string>(),
            (volume, node) => (node, volume))
        .GroupBy(copy => copy.node, copy => FastFailover.TimeoutOf(copy.volume.Value), StringComparer.Ordinal)
        .ToDictionary(timeouts => timeouts.Key, timeouts => timeouts.Min(), StringComparer.Ordinal);

    public VolumeStatus? Latest(string uid) => latest.GetValueOrDefault(uid);

    /// <summary>The caller must not modify the status afterwards.</summary>
    public void Post(VolumeStatus status)
    {
        latest[status.Uid] = status;
        if (FastFailover.TimeoutOf(status) is { } timeout)
        {
            fastTimeouts[status.Uid] = timeout;
        }
        else
        {
            fastTimeouts.TryRemove(status.Uid, out _);
        }

        Notify(status.Uid);
    }

    /// <summary>
    /// Posts what <paramref name="poll"/> returns, unless a replica is removed meanwhile. Its status would be reported for ever, because
    /// nothing removes it a second time.
    /// </summary>
    public void PostPolled(Func<IReadOnlyList<VolumeStatus>> poll)
    {
        long removalsBefore = Volatile.Read(ref removals);
        IReadOnlyList<VolumeStatus> polled = poll();
        lock (guard)
        {
            foreach (VolumeStatus status in removals == removalsBefore ? polled : [])
            {
                Post(status);
            }
        }
    }

    public void Remove(string uid)
    {
        lock (guard)
        {
            removals++;
            fastTimeouts.TryRemove(uid, out _);
            if (latest.TryRemove(uid, out _))
            {
                Notify(uid);
            }
        }
    }

    /// <returns>Null if the limit is reached.</returns>
    public Watcher? TryWatch(string uid, int maxWatchers)
    {
        lock (guard)
        {
            if (watchers.Count >= maxWatchers)
            {
                return null;
            }

            Watcher watcher = new(this, uid);
            watchers.Add(watcher);
            foreach (string known in latest.Keys)
            {
                watcher.Mark(known);
            }

            return watcher;
        }
    }

    private void Notify(string uid)
    {
        lock (guard)
        {
            foreach (Watcher watcher in watchers)
            {
                watcher.Mark(uid);
            }
        }
    }

    public sealed class Watcher(StatusBroadcaster broadcaster, string uid) : IDisposable
    {
        private readonly HashSet<string> changed = new(StringComparer.Ordinal);
        private readonly Channel<bool> wake =
            Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });

        public async ValueTask<IReadOnlyList<WatchEvent>> NextAsync(CancellationToken token)
        {
            while (true)
            {
                await wake.Reader.ReadAsync(token);
                string[] uids;
                lock (broadcaster.guard)
                {
                    uids = [.. changed];
                    changed.Clear();
                }

                if (uids.Length > 0)
                {
                    return [.. uids.Select(u => broadcaster.latest.TryGetValue(u, out VolumeStatus? status)
                        ? new WatchEvent { Status = status }
                        : new WatchEvent { RemovedUid = u })];
                }
            }
        }

        public void Dispose()
        {
            lock (broadcaster.guard)
            {
                broadcaster.watchers.Remove(this);
            }
        }

        /// <summary>The caller holds the broadcaster's lock.</summary>
        internal void Mark(string changedUid)
        {
            if ((uid.Length == 0 || uid == changedUid) && changed.Add(changedUid))
            {
                wake.Writer.TryWrite(true);
            }
        }
    }
}
