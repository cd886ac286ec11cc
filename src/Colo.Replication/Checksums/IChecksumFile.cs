using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The file of a replica's checksums. Each call throws <see cref="IOException"/> if it fails.</summary>
public interface IChecksumFile
{
    ChecksumBudget Budget { get; }

    /// <summary>Without one, the death of the process uncovers as much as a power loss.</summary>
    IJournalStore? Journal => null;

    /// <summary>Creates a sparse file, in place of an existing one. Its name is durable.</summary>
    Task<ILocalDisk> CreateAsync(long lengthBytes);

    /// <summary>Extends a writable file to this length. Null if it does not exist.</summary>
    Task<ILocalDisk?> OpenAsync(long lengthBytes, bool isReadOnly);
}

/// <summary>Stores whether that file describes the disk. See <see cref="StoredReplica.HasChecksums"/>.</summary>
public interface IChecksumState
{
    bool HasChecksums { get; }

    /// <summary>Durable when it returns.</summary>
    Task StoreAsync(bool hasChecksums);
}

/// <summary>Limits the memory and the background reads of the checksums of all copies on a node.</summary>
/// <param name="maxPages">The default is 64 MiB, for 64 GiB of data in use.</param>
public sealed class ChecksumBudget(int maxPages = 16384)
{
    private int pages;

    /// <summary>Only one copy at a time reads its disk to cover it, because an upgrade or a reboot affects all of them.</summary>
    internal SemaphoreSlim Covering { get; } = new(1);

    /// <summary>A copy may keep so many pages even if the others have taken all.</summary>
    internal int MinPages { get; } = Math.Min(maxPages, 64);

    internal bool IsExceeded => Volatile.Read(ref pages) > maxPages;

    internal void AddPages(int count) => Interlocked.Add(ref pages, count);
}
