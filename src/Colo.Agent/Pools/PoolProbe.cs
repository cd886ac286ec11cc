using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Linux;

namespace Colo.Agent.Pools;

public sealed record PoolHealth(
    string Name, string Directory, bool IsHealthy, string Message, TimeSpan Latency, long FreeBytes, long TotalBytes,
    long MaxFileBytes = 0,
    bool HasTimedOut = false,
    SnapshotSpace Snapshots = default,
    long? RepairedBlocks = null,
    long MinFreeBytes = 0);

/// <summary>
/// Periodically writes and syncs a few bytes in each pool, with a timeout, so that hung storage does not look healthy. A pool has at most
/// one running probe, so a dead disk blocks only one thread.
/// </summary>
public sealed class PoolProbe(AgentOptions options, ILogger<PoolProbe> log, IHostApplicationLifetime? lifetime = null) : BackgroundService
{
    private const string FileName = ".probe";

    /// <summary>Limits the failed probe files that are kept, because every reset of the disk can add one.</summary>
    private const int MaxBadFiles = 16;

    /// <summary>More than the content of a probe file.</summary>
    private const int ReserveBytes = 128;

    private static readonly ConcurrentDictionary<string, Lock> Replacing = new(StringComparer.Ordinal);

    private readonly ConcurrentDictionary<string, PoolHealth> health = new(StringComparer.Ordinal);
    private readonly Dictionary<string, Task<PoolHealth>> running = new(StringComparer.Ordinal);

    /// <summary>Empty without a state directory.</summary>
    private readonly Dictionary<string, PoolGuard> guards = options.Pools.Values.Where(_ => options.StateDirectory.Length > 0)
        .Distinct(StringComparer.Ordinal)
        .ToDictionary(path => path, path => new PoolGuard(options, path, () => lifetime?.StopApplication(), log), StringComparer.Ordinal);

    /// <summary>By the name of the pool. Each probe measures it again.</summary>
    internal IReadOnlyDictionary<string, PoolSpace> Spaces { get; } = options.Pools.ToDictionary(
        pool => pool.Key, pool => new PoolSpace(pool.Key, pool.Value, options.LimitsOf(pool.Key).IsThin), StringComparer.Ordinal);

    /// <summary>Returns the repaired blocks of a pool's open replicas, by UID. Does no I/O.</summary>
    internal Func<string, IEnumerable<KeyValuePair<string, long>>> RepairsIn { get; set; } = _ => [];

    /// <summary>Set by the operator. A pool without copies then does not count for reports, metrics and readiness.</summary>
    public bool IsWithoutStorage { get; set; }

    public IReadOnlyCollection<PoolHealth> All =>
        [.. health.Values.Where(p => IsNeeded(p.Name)).OrderBy(p => p.Name, StringComparer.Ordinal)];

    public bool IsHealthy => options.Pools.Keys.Where(IsNeeded).All(name => health.GetValueOrDefault(name) is { IsHealthy: true });

    public TaskScheduler Scheduler { get; init; } = TaskScheduler.Default;

    /// <inheritdoc cref="PoolGuard.Require"/>
    public void RequireDisk(string directory, Action? change = null)
    {
        if (guards.TryGetValue(directory, out PoolGuard? guard))
        {
            guard.Require(change);
        }
        else
        {
            change?.Invoke();
        }
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(options.Limits.ProbeInterval);
        do
        {
            await Task.WhenAll(options.Pools.Select(pool => ProbeAsync(pool.Key, pool.Value)));
        }
        while (await timer.WaitForNextTickAsync(stoppingToken));
    }

    /// <summary>A pool that cannot be read lists no replicas, although it may hold some.</summary>
    private bool IsNeeded(string pool) => !IsWithoutStorage || Spaces[pool].Reservations().Count > 0
        || (guards.GetValueOrDefault(options.Pools[pool])?.HeldReplicas ?? health.GetValueOrDefault(pool) is { IsHealthy: false });

    private async Task ProbeAsync(string name, string directory)
    {
        Task<PoolHealth> probe;
        lock (running)
        {
            if (!running.TryGetValue(name, out probe!) || probe.IsCompleted)
            {
                try
                {
                    probe = Task.Factory.StartNew(
                        () => Probe(name, directory), CancellationToken.None, TaskCreationOptions.LongRunning, Scheduler);
                }
                catch (TaskSchedulerException)
                {
                    // No thread could be started. That is not a fault of the pool, and must not stop the agent.
                    return;
                }

                running[name] = probe;
            }
        }

        TimeSpan limit = options.Limits.ProbeTimeout;
        await Task.WhenAny(probe, Task.Delay(limit));
        Report(probe.IsCompleted
            ? await probe
            : new(name, directory, false, $"no answer to a small write within {limit}", limit, 0, 0, HasTimedOut: true));
    }

    private void Report(PoolHealth now)
    {
        bool wasHealthy = !health.TryGetValue(now.Name, out PoolHealth? before) || before.IsHealthy;
        health[now.Name] = now with { RepairedBlocks = now.RepairedBlocks ?? before?.RepairedBlocks };
        if (!now.IsHealthy && now.Message != before?.Message)
        {
            log.PoolFailed(now.Name, now.Directory, now.Message);
        }
        else if (!wasHealthy && now.IsHealthy)
        {
            log.PoolRecovered(now.Name, now.Directory);
        }
    }

    /// <summary>
    /// Writes a few bytes durably. Blocks while the disk hangs. It overwrites in place, so a full pool counts as healthy: allocated blocks
    /// can still be written. If the write fails, it replaces the file, so that one bad block does not fail the pool.
    /// </summary>
    internal static void Write(string directory)
    {
        string path = Path.Combine(directory, FileName);
        string? oldContent = TryRead(path);
        string former = LastOfFormerBoot(directory)?.ToUnixTimeMilliseconds().ToString(CultureInfo.InvariantCulture) ?? "";
        byte[] content = Encoding.ASCII.GetBytes($"{BootId.Current} {former,20} {Stopwatch.GetTimestamp(),20}\n");

        // A write of a part of an unreadable block would fail too.
        if (oldContent is null || !TryOverwrite(path, content))
        {
            Replace(path, content);
        }
        else if (!oldContent.StartsWith(BootId.Current, StringComparison.Ordinal))
        {
            // Once per boot, because each attempt may meet a bad block.
            WholeFile.FillReserve(NextPath(path), ReserveBytes);
        }
    }

    /// <summary>The time of the last probe before this boot, by that boot's clock. Null if unknown.</summary>
    internal static DateTimeOffset? LastOfFormerBoot(string directory)
    {
        string path = Path.Combine(directory, FileName);
        if (TryRead(path)?.Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
            is not [var boot, .. var rest])
        {
            return null;
        }

        return boot != BootId.Current ? new(File.GetLastWriteTimeUtc(path))
            : rest is [var former, _] && long.TryParse(former, NumberStyles.None, CultureInfo.InvariantCulture, out long time)
                && time <= DateTimeOffset.MaxValue.ToUnixTimeMilliseconds()
                ? DateTimeOffset.FromUnixTimeMilliseconds(time)
            : null;
    }

    private static bool TryOverwrite(string path, byte[] content)
    {
        using FileStream file = new(path, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite, bufferSize: 0);
        try
        {
            file.Write(content);
            FileSync.Flush(file.SafeFileHandle, path);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>Keeps the former file, so that no volume gets its block. In a full pool, the reserve becomes the new file.</summary>
    private static void Replace(string path, byte[] content)
    {
        lock (Replacing.GetOrAdd(path, static _ => new()))
        {
            WholeFile.Replace(NextPath(path), content, ReserveBytes);

            // A missing file has the oldest time.
            string bad = Enumerable.Range(1, MaxBadFiles).Select(n => $"{path}.bad{n}").MinBy(File.GetLastWriteTimeUtc)!;
            File.Move(path, bad, overwrite: true);
            File.Move(NextPath(path), path, overwrite: true);
        }
    }

    private static string NextPath(string path) => path + ".next";

    /// <returns>Null if the file is unreadable.</returns>
    private static string? TryRead(string path)
    {
        try
        {
            return File.Exists(path) ? File.ReadAllText(path) : "";
        }
        catch (IOException)
        {
            return null;
        }
    }

    private PoolHealth Probe(string name, string directory)
    {
        long start = Stopwatch.GetTimestamp();
        try
        {
            if (!Directory.Exists(directory) && new DirectoryInfo(directory).LinkTarget is { } target)
            {
                throw new IOException($"{directory} is a symbolic link to {target}, which is not a directory that the agent can reach");
            }

            RequireDisk(directory);

            // For a dead file system, CreateDirectory would report "already exists" instead of the I/O error.
            if (!Paths.Exists(directory))
            {
                RequireDisk(directory, () => Directory.CreateDirectory(directory));
            }

            Write(directory);
            DriveInfo drive = new(directory);
            Spaces[name].KeptBytes = KubeletDisk.KeptBytes(options, name, drive.TotalSize);
            return new(
                name, directory, true, "", Stopwatch.GetElapsedTime(start), drive.AvailableFreeSpace, drive.TotalSize,
                FileSizeLimit.Of(Path.Combine(directory, FileName)), Snapshots: Spaces[name].Measure(),
                RepairedBlocks: PoolRepairs.Count(directory, RepairsIn(name)),
                MinFreeBytes: Math.Max(Spaces[name].KeptBytes, options.LimitsOf(name).MinFreeOf(drive.TotalSize)));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new(name, directory, false, e.Message, Stopwatch.GetElapsedTime(start), 0, 0);
        }
    }
}
