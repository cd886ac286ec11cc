using System.Globalization;
using Colo.Agent.Options;
using Colo.Linux;

namespace Colo.Agent.Pools;

/// <summary>
/// Keeps damaged or replaced replicas for <see cref="Retention"/>, so that a user can recover data. A full pool ends that early.
/// </summary>
public sealed class SetAsideReplicas(AgentOptions options, TimeProvider time, ILogger<SetAsideReplicas> log) : BackgroundService
{
    /// <summary>Long enough to be noticed after a holiday.</summary>
    public static readonly TimeSpan Retention = TimeSpan.FromDays(7);

    /// <summary>A greater age means that the clock was wrong when the replica was set aside. Its retention then restarts.</summary>
    private static readonly TimeSpan Implausible = 10 * Retention;

    /// <summary>The oldest replica is deleted if less than this share of the pool is free.</summary>
    public const double MinFreeRatio = 0.1;

    /// <summary>Not a valid UID, so it is never mistaken for a replica.</summary>
    private const string Folder = ".set-aside";
    private const string TimeFormat = "yyyyMMdd'T'HHmmssfff";
    private static readonly TimeSpan Interval = TimeSpan.FromMinutes(1);

    public static string Keep(string directory, string uid, DateTimeOffset now)
    {
        string folder = Path.Combine(Path.GetDirectoryName(directory)!, Folder);
        Directories.Create(folder);
        string kept = Path.Combine(folder, NameOf(uid, now));
        Directories.Move(directory, kept);
        return kept;
    }

    public static IEnumerable<string> Clean(string pool, DateTimeOffset now, Func<double> freeRatio)
    {
        string folder = Path.Combine(pool, Folder);
        string[] all = Directory.Exists(folder) ? Directory.GetDirectories(folder) : [];
        foreach (string kept in all.Order(StringComparer.Ordinal))
        {
            string[] name = Path.GetFileName(kept).Split('-', 2);
            const DateTimeStyles utc = DateTimeStyles.AssumeUniversal | DateTimeStyles.AdjustToUniversal;
            if (!DateTime.TryParseExact(name[0], TimeFormat, CultureInfo.InvariantCulture, utc, out DateTime at))
            {
                continue;
            }

            TimeSpan age = now.UtcDateTime - at;
            if (freeRatio() < MinFreeRatio || (age >= Retention && age < Implausible))
            {
                Directories.Delete(kept);
                yield return kept;
            }
            else if (age >= Implausible)
            {
                Directories.Move(kept, Path.Combine(folder, NameOf(name[1], now)));
            }
        }
    }

    private static string NameOf(string uid, DateTimeOffset at) =>
        $"{at.UtcDateTime.ToString(TimeFormat, CultureInfo.InvariantCulture)}-{uid}";

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(Interval, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            foreach (string pool in options.Pools.Values)
            {
                try
                {
                    foreach (string deleted in Clean(pool, time.GetUtcNow(), () => FreeRatio(pool)))
                    {
                        log.SetAsideDeleted(deleted);
                    }
                }
                catch (Exception e) when (e is IOException or UnauthorizedAccessException)
                {
                    // The probe of the pool reports its faults.
                }
            }
        }
    }

    private static double FreeRatio(string pool)
    {
        DriveInfo drive = new(pool);
        return (double)drive.AvailableFreeSpace / drive.TotalSize;
    }
}
