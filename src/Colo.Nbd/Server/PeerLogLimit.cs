namespace Colo.Nbd.Server;

public sealed class PeerLogLimit(TimeProvider time)
{
    /// <summary>Enough to show the different errors of one misconfigured peer.</summary>
    public const int LinesPerMinute = 10;

    /// <summary>Further addresses within the same minute share one limit.</summary>
    public const int MaxAddresses = 64;

    private const string Others = "";
    private static readonly TimeSpan Window = TimeSpan.FromMinutes(1);

    private readonly Lock gate = new();
    private readonly Dictionary<string, Entry> entries = new(StringComparer.Ordinal);

    private sealed class Entry
    {
        public long Started { get; set; }

        public int Lines { get; set; }

        public long Unlogged { get; set; }
    }

    /// <param name="peer">The endpoint as text. The port is ignored.</param>
    /// <param name="unlogged">Number of suppressed lines since the last line about this address.</param>
    public bool MayLog(string peer, out long unlogged)
    {
        int port = peer.LastIndexOf(':');
        lock (gate)
        {
            Entry entry = Find(port > 0 ? peer[..port] : peer);
            if (time.GetElapsedTime(entry.Started) >= Window)
            {
                (entry.Started, entry.Lines) = (time.GetTimestamp(), 0);
            }

            unlogged = entry.Unlogged;
            bool logs = entry.Lines < LinesPerMinute;
            entry.Lines += logs ? 1 : 0;
            entry.Unlogged = logs ? 0 : unlogged + 1;
            return logs;
        }
    }

    private Entry Find(string address)
    {
        if (entries.TryGetValue(address, out Entry? known))
        {
            return known;
        }

        if (entries.Count >= MaxAddresses)
        {
            foreach (string old in entries.Where(e => time.GetElapsedTime(e.Value.Started) >= Window).Select(e => e.Key).ToArray())
            {
                entries.Remove(old);
            }
        }

        string key = entries.Count < MaxAddresses ? address : Others;
        if (!entries.TryGetValue(key, out Entry? entry))
        {
            entries[key] = entry = new() { Started = time.GetTimestamp() };
        }

        return entry;
    }
}
