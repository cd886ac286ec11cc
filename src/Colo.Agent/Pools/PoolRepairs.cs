using System.Globalization;
using System.Text;
using Colo.Linux;

namespace Colo.Agent.Pools;

/// <summary>
/// Counts the repaired blocks of a pool. The count is stored in the pool, so it outlives the replicas, and a new disk starts at 0.
/// The file has a line "NAME COUNT" for the total, and one with the count at which each replica was last seen.
/// </summary>
internal static class PoolRepairs
{
    public const string FileName = ".repairs";

    /// <summary>The name of the pool's own directory, which is no UID.</summary>
    private const string Total = ".";

    /// <summary>Adds the new repairs, and returns the total. Blocks while the disk hangs. Errors do not fail the pool.</summary>
    /// <param name="byUid">The counts of the open replicas.</param>
    public static long Count(string directory, IEnumerable<KeyValuePair<string, long>> byUid)
    {
        AtomicFile file = new(Path.Combine(directory, FileName), "repairs");
        Dictionary<string, long>? stored = TryRead(file);
        Dictionary<string, long> counts = stored ?? new(StringComparer.Ordinal);
        bool hasChanged = false;
        foreach ((string uid, long count) in byUid.Where(replica => replica.Value != counts.GetValueOrDefault(replica.Key)))
        {
            // A lower count belongs to a replica that was created again, or has lost its checksums.
            counts[Total] = counts.GetValueOrDefault(Total) + Math.Max(0, count - counts.GetValueOrDefault(uid));
            (counts[uid], hasChanged) = (count, true);
        }

        if (hasChanged)
        {
            TryWrite(file, counts.Where(line => Directory.Exists(Path.Combine(directory, line.Key))), isDamaged: stored is null);
        }

        return counts.GetValueOrDefault(Total);
    }

    /// <returns>Null if the file is damaged.</returns>
    private static Dictionary<string, long>? TryRead(AtomicFile file)
    {
        try
        {
            Dictionary<string, long> counts = new(StringComparer.Ordinal);
            foreach (string line in file.Read() is { } content ? Encoding.UTF8.GetString(content.Bytes.Span).Split('\n') : [])
            {
                if (line.Split(' ') is [var name, var number] && long.TryParse(number, CultureInfo.InvariantCulture, out long count))
                {
                    counts[name] = count;
                }
            }

            return counts;
        }
        catch (IOException)
        {
            return null;
        }
    }

    private static void TryWrite(AtomicFile file, IEnumerable<KeyValuePair<string, long>> counts, bool isDamaged)
    {
        try
        {
            if (isDamaged)
            {
                file.Delete();
            }

            file.Write(Encoding.UTF8.GetBytes(string.Concat(counts.Select(line => $"{line.Key} {line.Value}\n"))));
        }
        catch (IOException)
        {
            // The next probe finds the same repairs, and retries.
        }
    }
}
