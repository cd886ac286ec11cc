using Colo.Agent.Options;

namespace Colo.Agent.Volumes;

/// <summary>The reserved limits never exceed the node's buffer memory, so one volume cannot take the space of another.</summary>
public sealed class BufferMemory(AgentOptions options)
{
    private readonly Lock gate = new();
    private readonly Dictionary<string, long> reserved = new(StringComparer.Ordinal);

    public long TotalBytes => Measure(drive => drive.TotalSize);

    public long ReservedBytes
    {
        get
        {
            lock (gate)
            {
                return reserved.Values.Sum();
            }
        }
    }

    /// <summary>Replaces the volume's reservation. Returns false and changes nothing if there is not enough memory.</summary>
    public bool TryReserve(string uid, long limitBytes)
    {
        long total = TotalBytes, free = Measure(drive => drive.AvailableFreeSpace);
        lock (gate)
        {
            long others = reserved.Where(r => r.Key != uid).Sum(r => r.Value);

            // A tmpfs has a size, but no memory of its own. Guests may need the rest.
            long unfilled = Math.Max(0, others - (total - free));
            if (limitBytes > total - others || limitBytes > free || limitBytes > AvailableMemory() - unfilled)
            {
                return false;
            }

            reserved[uid] = limitBytes;
            return true;
        }
    }

    /// <summary>Reserves unconditionally, for a buffer that is already in use.</summary>
    public void Reserve(string uid, long limitBytes)
    {
        lock (gate)
        {
            reserved[uid] = limitBytes;
        }
    }

    public bool IsReserved(string uid)
    {
        lock (gate)
        {
            return reserved.ContainsKey(uid);
        }
    }

    public void Release(string uid)
    {
        lock (gate)
        {
            reserved.Remove(uid);
        }
    }

    /// <summary>Memory that programs can still use (MemAvailable in proc_meminfo(5)).</summary>
    private static long AvailableMemory()
    {
        const string name = "MemAvailable:";
        string? line = File.ReadLines("/proc/meminfo").FirstOrDefault(l => l.StartsWith(name, StringComparison.Ordinal));
        return line is not null && long.TryParse(line[name.Length..].Replace("kB", "", StringComparison.Ordinal), out long kibibytes)
            ? kibibytes << 10
            : long.MaxValue;
    }

    private long Measure(Func<DriveInfo, long> size)
    {
        try
        {
            return size(new DriveInfo(options.MemoryBufferDirectory));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return 0;
        }
    }
}
