namespace Colo.Backup.Restic;

/// <summary>Keeps the indexes of busy repositories, so that a frequent upload or standby reads only new index files. Thread-safe.</summary>
internal sealed class IndexCache
{
    /// <summary>About 180 MiB.</summary>
    private const int MaxBlobs = 3 << 20;

    private const int MaxIdleMinutes = 20;

    /// <summary>The least recently used first.</summary>
    private readonly OrderedDictionary<string, Kept> kept = new(StringComparer.Ordinal);

    private int minutes;

    /// <summary>Returns the current index. No other caller gets it before <see cref="Return"/>.</summary>
    public async Task<BlobIndex> TakeAsync(Repository repository, CancellationToken token) =>
        Remove(repository.Path, out byte[]? config) is { } index && config.AsSpan().SequenceEqual(repository.ConfigFile)
        && await index.TryRefreshAsync(repository, token)
            ? index
            : await BlobIndex.LoadAsync(repository, token);

    public void Return(Repository repository, BlobIndex index)
    {
        lock (kept)
        {
            kept.Remove(repository.Path);
            if (index.IsRefreshable && index.Weight <= MaxBlobs)
            {
                kept.Add(repository.Path, new(index, repository.ConfigFile, minutes));
            }

            while (kept.Values.Sum(each => each.Index.Weight) > MaxBlobs)
            {
                kept.RemoveAt(0);
            }
        }
    }

    /// <summary>A kept index hides later damage of its files.</summary>
    public void Forget(string repository) => Remove(repository, out _);

    /// <summary>Must be called once a minute.</summary>
    public void RemoveIdle()
    {
        lock (kept)
        {
            minutes++;
            while (kept.Count > 0 && minutes - kept.GetAt(0).Value.UsedAt > MaxIdleMinutes)
            {
                kept.RemoveAt(0);
            }
        }
    }

    private BlobIndex? Remove(string repository, out byte[]? config)
    {
        lock (kept)
        {
            kept.Remove(repository, out Kept? found);
            config = found?.Config;
            return found?.Index;
        }
    }

    private sealed record Kept(BlobIndex Index, byte[] Config, int UsedAt);
}
