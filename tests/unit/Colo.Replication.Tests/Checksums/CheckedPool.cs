using Colo.Blocks;
using Colo.Replication.Tests.Layers;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests.Checksums;

/// <summary>A checked disk in memory, with random content. Its cache has room for one page.</summary>
internal sealed class CheckedPool : IChecksumFile, IChecksumState, IJournalStore, IAsyncDisposable
{
    public const int Block = ChecksumFormat.BlockBytes;

    /// <summary>Three extents and three pages, whose borders differ.</summary>
    public const int DiskBytes = 9 << 20;

    private readonly FakeTimeProvider time = new();

    private (JournalOwner Owner, List<BlockRange> Ranges)? journal;

    private CheckedPool()
    {
        new Random(1).NextBytes(Content);
        Pool = new(Content);
    }

    public byte[] Content { get; } = new byte[DiskBytes];

    public VolatilePool Pool { get; }

    public VolatilePool.Medium? Sums { get; set; }

    public CheckedDisk Disk { get; private set; } = null!;

    public ChecksumBudget Budget { get; } = new(maxPages: 1);

    public bool HasChecksums { get; set; }

    public IJournalStore Journal => this;

    public int JournalRanges => journal?.Ranges.Count ?? 0;

    private bool IsAlive => Pool.ChangesLeft > 0;

    public static async Task<CheckedPool> CreateAsync(bool isCovered = true)
    {
        CheckedPool created = new();
        await created.OpenAsync();
        if (isCovered)
        {
            await created.CoverAsync();
            await created.ReopenAsync();
        }

        return created;
    }

    public async Task OpenAsync() =>
        Disk = await CheckedDisk.OpenAsync(Pool.Open(Pool.Disk), new(this, this, time, NullLogger.Instance, "uid"));

    public async Task ReopenAsync(Action? whileClosed = null)
    {
        await Disk.DisposeAsync();
        whileClosed?.Invoke();
        await OpenAsync();
    }

    /// <param name="powerCut">Null if only the process ends.</param>
    /// <param name="keepsJournal">Only the drive loses its cache.</param>
    public async Task CrashAsync(Random? powerCut = null, bool keepsJournal = false)
    {
        await Pool.KillAsync(Disk, powerCut);
        if (powerCut is not null)
        {
            Sums!.LosePower(powerCut);
            journal = keepsJournal ? journal : null;
        }

        await OpenAsync();
    }

    public void Tick() => time.Advance(CheckedDisk.UpkeepInterval);

    public Task CoverAsync() => Eventually.TrueAsync(
        () =>
        {
            time.Advance(TimeSpan.FromHours(1));
            return Disk.Report().CoveredBytes == Disk.LengthBytes;
        },
        "the disk is covered");

    public static void Flip(VolatilePool.Medium medium, long offsetBytes) =>
        medium.Durable[offsetBytes] = medium.Cache[offsetBytes] ^= 1;

    public void Flip(long offsetBytes) => Flip(Pool.Disk, offsetBytes);

    public async Task<BlockStatus> ReadAsync(long offsetBytes, int lengthBytes = Block) =>
        await Disk.ReadAsync(offsetBytes, new byte[lengthBytes]);

    public Task StoreAsync(bool hasChecksums) => Task.FromResult(HasChecksums = hasChecksums);

    public Task<ILocalDisk> CreateAsync(long lengthBytes) => Task.FromResult(Pool.Open(Sums = new(new byte[lengthBytes])));

    public Task<ILocalDisk?> OpenAsync(long lengthBytes, bool isReadOnly)
    {
        Sums?.Grow((int)lengthBytes);
        return Task.FromResult(Sums is null ? null : Pool.Open(Sums));
    }

    IReadOnlyList<BlockRange>? IJournalStore.Read(JournalOwner owner) => journal?.Owner == owner ? journal.Value.Ranges : null;

    void IJournalStore.Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges) => journal = IsAlive ? (owner, [.. ranges]) : journal;

    void IJournalStore.Append(BlockRange range) => journal?.Ranges.Add(range);

    void IJournalStore.Delete() => journal = IsAlive ? null : journal;

    public ValueTask DisposeAsync() => Disk.DisposeAsync();
}
