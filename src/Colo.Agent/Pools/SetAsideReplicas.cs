using System.Globalization;
using Colo.Linux;

namespace Colo.Agent.Pools;

/// <summary>
/// Keeps damaged or replaced replicas for <see cref="Retention"/>, so that a user can recover data. They are deleted earlier
/// only if the pool is nearly full and its replicas may need the space. A copy that may have writes of its own is never deleted here.
/// </summary>
public static class SetAsideReplicas
{
    /// <summary>Long enough to be noticed after a holiday.</summary>
    public static readonly TimeSpan Retention = TimeSpan.FromDays(7);

    /// <summary>A greater age means that the clock was wrong when the replica was set aside. Its retention then restarts.</summary>
    private static readonly TimeSpan Implausible = 10 * Retention;

    /// <summary>While this share of the pool is free, no replica needs more space soon.</summary>
    private const double MinFreeRatio = 0.1;

    /// <summary>Not a valid UID, so it is never mistaken for a replica.</summary>
    internal const string Folder = ".set-aside";
    private const string TimeFormat = "yyyyMMdd'T'HHmmssfff";

    /// <param name="isForGood">The name then does not start with a time, so <see cref="Clean"/> skips it.</param>
    public static string Keep(string directory, string uid, DateTimeOffset now, bool isForGood = false)
    {
        string folder = Path.Combine(Path.GetDirectoryName(directory)!, Folder);
        Directories.Create(folder);
        string kept = Path.Combine(folder, (isForGood ? "kept-" : "") + NameOf(uid, now));
        Directories.Move(directory, kept);
        return kept;
    }

    public static IEnumerable<string> Clean(string pool, DateTimeOffset now, Func<bool> needsSpace)
    {
        string folder = Path.Combine(pool, Folder);
        string[] all = Directory.Exists(folder) ? Directory.GetDirectories(folder) : [];
        foreach (string kept in all.Order(StringComparer.Ordinal))
        {
            string[] name = Path.GetFileName(kept).Split('-', 2);
            const DateTimeStyles utc = DateTimeStyles.AssumeUniversal | DateTimeStyles.AdjustToUniversal;
            if (name.Length < 2 || !DateTime.TryParseExact(name[0], TimeFormat, CultureInfo.InvariantCulture, utc, out DateTime at))
            {
                continue;
            }

            TimeSpan age = now.UtcDateTime - at;
            if ((age >= Retention && age < Implausible) || needsSpace())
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

    /// <summary>The space of the copies that <see cref="Clean"/> may delete.</summary>
    public static long ExpiringBytes(string pool)
    {
        string folder = Path.Combine(pool, Folder);
        try
        {
            return !Directory.Exists(folder) ? 0 : Directory.GetDirectories(folder)
                .Where(kept => char.IsAsciiDigit(Path.GetFileName(kept)[0]))
                .SelectMany(kept => Directory.GetFiles(kept, "*", SearchOption.AllDirectories)).Sum(Paths.AllocatedBytes);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // One is being deleted, or is damaged.
            return 0;
        }
    }

    /// <summary>True if the pool is nearly full, and its replicas may still grow by more than is free.</summary>
    /// <param name="provisionedBytes">The pool space that the disks and buffers may grow to.</param>
    public static bool NeedsSpace(string pool, long provisionedBytes, long freeBytes, long totalBytes) =>
        freeBytes < totalBytes * MinFreeRatio
        && freeBytes < provisionedBytes - Directory.GetDirectories(pool).Select(PoolLayout.DiskIn).Sum(Paths.AllocatedBytes);

    private static string NameOf(string uid, DateTimeOffset at) =>
        $"{at.UtcDateTime.ToString(TimeFormat, CultureInfo.InvariantCulture)}-{uid}";
}
