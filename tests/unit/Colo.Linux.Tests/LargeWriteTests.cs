using System.Globalization;
using Colo.Blocks;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Linux.Tests;

public sealed class LargeWriteTests : IAsyncLifetime
{
    private const int Page = 4096;
    private const int Large = LargeWrites.MinBytes;
    private const int Size = 32 * Large;

    private static readonly RawFileOptions Options = new() { DirectLargeWrites = true };

    private readonly TempDirectory directory = new(onTmpfs: true);
    private ForgetfulPool pool = null!;

    private string Disk => Path.Combine(pool.Directory, "disk.raw");

    public async ValueTask InitializeAsync() => pool = await ForgetfulPool.CreateAsync(directory.File("ext4"));

    public async ValueTask DisposeAsync()
    {
        await pool.DisposeAsync();
        directory.Dispose();
    }

    [Theory(NeedsRoot = true)]
    [InlineData(Large, Large, false)]
    [InlineData(Large, (9 * Large) + Page, false)]
    [InlineData(Large, Large - Page, true)]
    [InlineData(Large + 512, Large, true)]
    public async Task Only_a_large_aligned_write_bypasses_the_page_cache(int offset, int length, bool isCached)
    {
        await using RawFile file = RawFile.Create(Disk, Size, options: Options);
        int before = await CachedPagesAsync();
        byte[] content = RandomBytes(new(1), length);

        (await file.WriteAsync(offset, content)).ShouldBe(BlockStatus.Ok);

        (await CachedPagesAsync() > before).ShouldBe(isCached);
        (await ReadAsync(file, offset, length)).ShouldBe(content);
    }

    [Fact(NeedsRoot = true)]
    public async Task Concurrent_large_and_small_writes_are_read_back_and_survive_a_power_cut_after_their_flush()
    {
        Random random = new(2);
        byte[] expected = [];
        await using (RawFile file = RawFile.Create(Disk, Size, options: Options))
        {
            for (int round = 0; round < 12; round++)
            {
                expected = RandomBytes(random, Size);
                List<Task<BlockStatus>> writes = [];
                for (int at = 0, length; at < Size; at += length)
                {
                    length = Math.Min(Size - at, (random.Next(4) == 0 ? 0 : Large) + (random.Next(1, 20) * Page));
                    writes.Add(file.WriteAsync(at, expected.AsMemory(at, length)).AsTask());
                }

                (await Task.WhenAll(writes)).ShouldAllBe(status => status == BlockStatus.Ok);
                (await ReadAsync(file, 0, Size)).ShouldBe(expected);
            }

            (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
            pool.LoseDevice();
        }

        await pool.MountAgainAsync();
        (await File.ReadAllBytesAsync(Disk)).ShouldBe(expected);
    }

    [Fact(NeedsRoot = true)]
    public async Task Writes_that_wait_for_a_hung_disk_are_merged_without_filling_their_gaps()
    {
        await using RawFile file = RawFile.Create(Disk, Size, options: Options);
        byte[] expected = RandomBytes(new(3), Size);
        expected.AsSpan(20 * Large, Large).Clear();

        await pool.HangAsync();
        Task<BlockStatus[]> writes = Task.WhenAll(Enumerable.Range(0, Size / Large).Where(piece => piece != 20)
            .Select(piece => file.WriteAsync(piece * Large, expected.AsMemory(piece * Large, Large)).AsTask()));
        await pool.GoOnAsync();

        (await writes).ShouldAllBe(status => status == BlockStatus.Ok);
        (await ReadAsync(file, 0, Size)).ShouldBe(expected);
    }

    [Fact(NeedsRoot = true)]
    public async Task An_IO_error_of_a_large_write_counts_as_a_failed_flush()
    {
        FlushNote note = new(directory.File("note"));
        await using RawFile file = RawFile.Create(Disk, Size, options: Options with { FlushNote = note });
        pool.LoseDevice();

        (await file.WriteAsync(0, new byte[Large])).ShouldBe(BlockStatus.IoError);

        (file.FlushFailure, note.HasFailed).ShouldBe((BlockStatus.IoError, true));
    }

    [Fact(NeedsRoot = true)]
    public async Task A_large_write_to_the_end_does_not_hide_that_the_file_was_truncated()
    {
        await using RawFile file = RawFile.Create(Disk, Size, options: Options);
        (await Tool.RunAsync("truncate", "--size=0", Disk)).EnsureSuccess();

        (await file.WriteAsync(Size - Large, new byte[Large])).ShouldBe(BlockStatus.IoError);
    }

    private static byte[] RandomBytes(Random random, int length)
    {
        byte[] bytes = new byte[length];
        random.NextBytes(bytes);
        return bytes;
    }

    private static async Task<byte[]> ReadAsync(RawFile file, int offset, int length)
    {
        byte[] read = new byte[length];
        (await file.ReadAsync(offset, read)).ShouldBe(BlockStatus.Ok);
        return read;
    }

    private async Task<int> CachedPagesAsync() =>
        int.Parse((await Tool.RunAsync("fincore", "-n", "--output", "PAGES", Disk)).EnsureSuccess(), CultureInfo.InvariantCulture);
}
