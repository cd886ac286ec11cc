using System.Text.Json;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Lists the directories that <see cref="SetAsideReplicas"/> keeps, and deletes them on request.</summary>
public sealed class SetAsideCopies(AgentOptions options, TimeProvider time, ILogger<SetAsideCopies> log)
{
    private static readonly TimeSpan ListTimeout = TimeSpan.FromSeconds(2);

    private readonly Lock guard = new();

    /// <summary>The latest listing of each pool. Callers share an unfinished one, so that a hung pool blocks only one thread.</summary>
    private readonly Dictionary<string, Task<Kept[]>> listings = new(StringComparer.Ordinal);

    private sealed record Kept(string Directory, PoolCopy Copy);

    /// <returns>IsPartial: a pool failed or hung.</returns>
    public async Task<(PoolCopy[] Copies, bool IsPartial)> ListAsync(CancellationToken token)
    {
        Kept[]?[] pools = await ListPoolsAsync(token);
        return ([.. pools.SelectMany(pool => pool ?? []).Select(kept => kept.Copy)], pools.Any(pool => pool is null));
    }

    /// <exception cref="IOException">A copy may remain.</exception>
    public async Task DeleteAsync(string uid, CancellationToken token)
    {
        Kept[]?[] pools = await ListPoolsAsync(token);
        foreach (Kept kept in pools.SelectMany(pool => pool ?? []).Where(kept => kept.Copy.Uid == uid))
        {
            await FileThread.RunAsync(() => Directories.Delete(kept.Directory));
            log.SetAsideDeleted(kept.Directory);
        }

        if (pools.Any(pool => pool is null))
        {
            throw new IOException("a pool cannot be read, and may hold another copy");
        }
    }

    private Task<Kept[]?[]> ListPoolsAsync(CancellationToken token) => Task.WhenAll(options.Pools.Keys.Select(p => TryListAsync(p, token)));

    private async Task<Kept[]?> TryListAsync(string pool, CancellationToken token)
    {
        Task<Kept[]>? listing;
        lock (guard)
        {
            if (!listings.TryGetValue(pool, out listing) || listing.IsCompleted)
            {
                listings[pool] = listing = FileThread.RunAsync(() => Read(pool));
            }
        }

        try
        {
            return await listing.WaitAsync(ListTimeout, time, token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or TimeoutException)
        {
            return null;
        }
    }

    private Kept[] Read(string pool)
    {
        string folder = Path.Combine(options.Pools[pool], SetAsideReplicas.Folder);
        List<Kept> found = [];
        foreach (string directory in Paths.Exists(folder) ? Directory.GetDirectories(folder) : [])
        {
            // The name is [kept-]TIME-UID.
            string name = Path.GetFileName(directory);
            if (name.Split('-', name.StartsWith("kept-", StringComparison.Ordinal) ? 3 : 2) is [.., [>= '0' and <= '9', ..], [_, ..] uid])
            {
                ReplicaSpec? spec = SpecIn(directory);
                found.Add(new(directory, new()
                {
                    Uid = uid,
                    Namespace = spec?.Namespace ?? "",
                    Name = spec?.Name ?? "",
                    SizeBytes = spec?.SizeBytes ?? 0,
                    Pool = pool,
                    State = CopyState.SetAside,
                }));
            }
        }

        return [.. found];
    }

    /// <summary><see cref="StoredReplicaFile"/> would reject the state, because its directory was renamed.</summary>
    private static ReplicaSpec? SpecIn(string directory)
    {
        try
        {
            return new AtomicFile(Path.Combine(directory, ReplicaFiles.StateFileName), "replica").Read() is { } content
                ? JsonSerializer.Deserialize(content.Bytes.Span, StoredReplicaJson.Default.StoredReplica)?.Spec
                : null;
        }
        catch (Exception e) when (e is StateFileException or JsonException or NotSupportedException)
        {
            return null;
        }
    }
}
