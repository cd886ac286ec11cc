using System.Collections;

namespace Colo.Replication;

/// <summary>
/// Estimates the work that writes leave to the next flush. The page cache absorbs a rewrite, and merges a write with its neighbor. If
/// those counted, a slow disk would look fast. Not thread-safe.
/// </summary>
internal sealed class DirtyEstimate
{
    public const int PageBytes = 4096;

    /// <summary>The hash table takes 32 KiB. It has two bits for each page of the largest window, so most new pages are counted.</summary>
    private const int HashBits = 18;
    private const ulong GoldenRatio = 0x9E3779B97F4A7C15;

    private readonly BitArray pages = new(1 << HashBits);

    public WriteTotal Total { get; private set; }

    public void Add(long offsetBytes, int lengthBytes)
    {
        (long first, long last) = (offsetBytes / PageBytes, (offsetBytes + lengthBytes - 1) / PageBytes);
        bool isMerged = pages[Hash(first - 1)] || pages[Hash(first)] || pages[Hash(last)] || pages[Hash(last + 1)];
        long newBytes = 0;
        for (long page = first; page <= last; page++)
        {
            newBytes += pages[Hash(page)] ? 0 : PageBytes;
            pages[Hash(page)] = true;
        }

        Total = new(Total.Bytes + newBytes, Total.Writes + (isMerged ? 0 : 1));
    }

    public void Clear()
    {
        pages.SetAll(value: false);
        Total = default;
    }

    private static int Hash(long page) => (int)(unchecked((ulong)page * GoldenRatio) >> (64 - HashBits));
}
