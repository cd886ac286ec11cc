namespace Colo.Blocks.Tests;

/// <summary>Runs alone, because the memory of other tests would count too.</summary>
[CollectionDefinition(nameof(DirtyBitmapMemoryTests), DisableParallelization = true)]
[Collection(nameof(DirtyBitmapMemoryTests))]
public sealed class DirtyBitmapMemoryTests
{
    private const int Grain = 4096;
    private const long Tebibyte = 1L << 40;

    [Fact]
    public void A_bitmap_of_a_large_disk_takes_memory_only_where_its_grains_differ()
    {
        new DirtyBitmap(Grain, Grain).SetAll();
        long before = GC.GetAllocatedBytesForCurrentThread();
        DirtyBitmap bitmap = new(16 * Tebibyte, Grain);
        bitmap.ClearAll();
        bitmap.TryFindSet(0, out _).ShouldBeFalse();
        (GC.GetAllocatedBytesForCurrentThread() - before).ShouldBeLessThan(2 << 20, "a bit for each grain takes 512 MiB");

        before = GC.GetAllocatedBytesForCurrentThread();
        bitmap.Set(new BlockRange(5 * Tebibyte, Grain));
        bitmap.TryFindSet(0, out BlockRange run).ShouldBeTrue();
        run.ShouldBe(new BlockRange(5 * Tebibyte, Grain));
        (GC.GetAllocatedBytesForCurrentThread() - before).ShouldBeLessThan(16 << 10);
    }

    [Fact]
    public void Setting_and_clearing_all_grains_leaves_no_memory_in_use()
    {
        DirtyBitmap bitmap = new(Tebibyte, Grain);
        long before = GC.GetTotalMemory(forceFullCollection: true);
        const long Piece = 126 << 20;
        for (long from = 0; from < Tebibyte; from += Piece)
        {
            bitmap.Set(BlockRange.FromTo(from, Math.Min(from + Piece, Tebibyte)));
        }

        bitmap.SetBytes.ShouldBe(Tebibyte);
        (GC.GetTotalMemory(forceFullCollection: true) - before).ShouldBeLessThan(4 << 20, "a bit for each grain takes 32 MiB");
        for (long from = 0; from < Tebibyte; from += Piece)
        {
            bitmap.Clear(BlockRange.FromTo(from, Math.Min(from + Piece, Tebibyte)));
        }

        bitmap.CountSet.ShouldBe(0);
        (GC.GetTotalMemory(forceFullCollection: true) - before).ShouldBeLessThan(4 << 20);
        GC.KeepAlive(bitmap);
    }
}
