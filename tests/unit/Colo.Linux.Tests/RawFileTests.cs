using Colo.Blocks;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Linux.Tests;

/// <summary>The IBlockDevice contract with the page cache, on tmpfs and with O_DIRECT.</summary>
public sealed class RawFileTests
{
    private const int Length = 4 << 20;

    public static TheoryData<string> Kinds => ["cached", "tmpfs", "direct"];

    [Theory, MemberData(nameof(Kinds))]
    public async Task It_reads_what_was_written_at_any_offset_and_length(string kind)
    {
        using TempDirectory directory = new(kind == "tmpfs");
        byte[] model = new byte[Length];
        await using RawFile file = Create(directory, kind);
        Random random = new(42);
        for (int step = 0; step < 200; step++)
        {
            int offset = random.Next(Length);
            byte[] bytes = new byte[random.Next(Math.Min(Length - offset, 70_000) + 1)];
            random.NextBytes(bytes);
            RequestFlags flags = step % 10 == 0 ? RequestFlags.ForceUnitAccess : RequestFlags.None;
            (await file.WriteAsync(offset, bytes, flags)).ShouldBe(BlockStatus.Ok);
            bytes.CopyTo(model, offset);
            int from = random.Next(Length);
            byte[] read = new byte[random.Next(Length - from)];
            (await file.ReadAsync(from, read)).ShouldBe(BlockStatus.Ok);
            read.AsSpan().SequenceEqual(model.AsSpan(from, read.Length)).ShouldBeTrue($"step {step}");
        }

        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await System.IO.File.ReadAllBytesAsync(file.Path)).AsSpan().SequenceEqual(model).ShouldBeTrue();
    }

    [Fact]
    public async Task Written_data_is_not_reported_as_a_hole_before_it_is_synced()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        using TempDirectory directory = new();
        await using FaultyDisk disk = await FaultyDisk.CreateAsync(directory.Path, "colo-linux-test", canFail: true, cachesWrites: true);
        await using RawFile file = RawFile.Create(Path.Combine(disk.Directory, "disk.raw"), Length);
        (await file.WriteAsync(1 << 20, new byte[4096])).ShouldBe(BlockStatus.Ok);

        List<BlockExtent> extents = [];
        (await file.GetExtentsAsync(new BlockRange(1 << 20, 4096), extents)).ShouldBe(BlockStatus.Ok);

        extents.ShouldHaveSingleItem().Kind.ShouldBe(ExtentKind.Data);
    }

    [Theory, MemberData(nameof(Kinds))]
    public async Task Zeroes_and_discards_change_their_range_and_no_byte_beside_it(string kind)
    {
        using TempDirectory directory = new(kind == "tmpfs");
        await using RawFile file = Create(directory, kind);
        byte[] model = new byte[Length];
        new Random(1).NextBytes(model);
        (await file.WriteAsync(0, model)).ShouldBe(BlockStatus.Ok);
        Random random = new(7);
        for (int step = 0; step < 60; step++)
        {
            int offset = random.Next(Length);
            int length = random.Next(Math.Min(Length - offset, 300_000) + 1);
            BlockRange range = new(offset, length);
            RequestFlags flags = (RequestFlags)(random.Next(2) * (int)RequestFlags.MayUnmap)
                | (RequestFlags)(random.Next(2) * (int)RequestFlags.ForceUnitAccess);
            BlockStatus status = step % 3 == 0 ? await file.DiscardAsync(range, flags) : await file.WriteZeroesAsync(range, flags);
            status.ShouldBe(BlockStatus.Ok);

            // Both punch holes on every file system used here, so a discard reads as zeroes as well.
            model.AsSpan(offset, length).Clear();
        }

        byte[] read = new byte[Length];
        (await file.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.AsSpan().SequenceEqual(model).ShouldBeTrue();
    }

    [Theory, MemberData(nameof(Kinds))]
    public async Task Requests_past_the_end_are_refused_as_NBD_says(string kind)
    {
        using TempDirectory directory = new(kind == "tmpfs");
        await using RawFile file = Create(directory, kind);
        (await file.WriteAsync(Length - 1, new byte[2])).ShouldBe(BlockStatus.NoSpace);
        (await file.WriteZeroesAsync(new BlockRange(Length, 1))).ShouldBe(BlockStatus.NoSpace);
        (await file.ReadAsync(Length - 1, new byte[2])).ShouldBe(BlockStatus.InvalidArgument);
        (await file.DiscardAsync(new BlockRange(0, Length + 1))).ShouldBe(BlockStatus.InvalidArgument);
        (await file.GetExtentsAsync(new BlockRange(1, Length), [])).ShouldBe(BlockStatus.InvalidArgument);
        new FileInfo(file.Path).Length.ShouldBe(Length);
    }

    [Theory, MemberData(nameof(Kinds))]
    public async Task Holes_and_data_are_distinguished_and_cover_the_range_without_gaps(string kind)
    {
        using TempDirectory directory = new(kind == "tmpfs");
        await using RawFile file = Create(directory, kind);
        (await file.WriteAsync(1 << 20, new byte[1 << 20])).ShouldBe(BlockStatus.Ok);
        List<BlockExtent> extents = [];
        (await file.GetExtentsAsync(new BlockRange(4096, Length - 8192), extents)).ShouldBe(BlockStatus.Ok);
        extents.ShouldBe(
        [
            new BlockExtent(BlockRange.FromTo(4096, 1 << 20), ExtentKind.Hole | ExtentKind.Zero),
            new BlockExtent(BlockRange.FromTo(1 << 20, 2 << 20), ExtentKind.Data),
            new BlockExtent(BlockRange.FromTo(2 << 20, Length - 4096), ExtentKind.Hole | ExtentKind.Zero),
        ]);
        extents.Clear();
        (await file.GetExtentsAsync(new BlockRange(0, Length), extents, maxExtents: 1)).ShouldBe(BlockStatus.Ok);
        extents.Count.ShouldBe(1);
    }

    [Fact]
    public async Task Zeroes_that_may_unmap_free_the_space()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        (await file.WriteAsync(0, new byte[Length])).ShouldBe(BlockStatus.Ok);
        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
        Paths.AllocatedBytes(file.Path).ShouldBeGreaterThanOrEqualTo(Length);
        (await file.WriteZeroesAsync(new BlockRange(0, Length), RequestFlags.MayUnmap)).ShouldBe(BlockStatus.Ok);
        Paths.AllocatedBytes(file.Path).ShouldBeLessThan(Length / 2);
    }

    [Fact]
    public async Task Zeroes_that_may_not_unmap_keep_the_space()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        (await file.WriteZeroesAsync(new BlockRange(0, Length))).ShouldBe(BlockStatus.Ok);
        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
        Paths.AllocatedBytes(file.Path).ShouldBeGreaterThanOrEqualTo(Length);
    }

    [Fact]
    public async Task Unsupported_fast_zeroes_fail_and_change_nothing()
    {
        // tmpfs punches holes but has no way to zero allocated space without writing it.
        using TempDirectory directory = new(onTmpfs: true);
        await using RawFile file = Create(directory, "tmpfs");
        byte[] bytes = [.. Enumerable.Repeat((byte)7, 8192)];
        (await file.WriteAsync(0, bytes)).ShouldBe(BlockStatus.Ok);
        (await file.WriteZeroesAsync(new BlockRange(0, 8192), RequestFlags.FastOnly)).ShouldBe(BlockStatus.NotSupported);
        byte[] read = new byte[8192];
        await file.ReadExactlyAsync(0, read);
        read.ShouldBe(bytes);
        (await file.WriteZeroesAsync(new BlockRange(0, 8192), RequestFlags.FastOnly | RequestFlags.MayUnmap)).ShouldBe(BlockStatus.Ok);
        await file.ReadExactlyAsync(0, read);
        read.AsSpan().IsAllZero().ShouldBeTrue();
    }

    [Fact]
    public async Task A_read_only_file_refuses_every_change()
    {
        using TempDirectory directory = new();
        await Create(directory, "cached").DisposeAsync();
        await using RawFile file = RawFile.Open(directory.File("disk"), new RawFileOptions { ReadOnly = true });
        file.Capabilities.IsReadOnly.ShouldBeTrue();
        (await file.WriteAsync(0, new byte[1])).ShouldBe(BlockStatus.NotPermitted);
        (await file.WriteZeroesAsync(new BlockRange(0, 1))).ShouldBe(BlockStatus.NotPermitted);
        (await file.DiscardAsync(new BlockRange(0, 1))).ShouldBe(BlockStatus.NotPermitted);
        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await file.ReadAsync(0, new byte[1])).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_cached_read_stays_on_the_fast_path_and_an_uncached_one_takes_the_slow_path()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        byte[] bytes = new byte[1 << 20];
        new Random(3).NextBytes(bytes);
        file.WriteBlocking(0, bytes).ShouldBe(BlockStatus.Ok);
        byte[] read = new byte[bytes.Length];
        ValueTask<BlockStatus> cached = file.ReadAsync(0, read);
        cached.IsCompletedSuccessfully.ShouldBeTrue();
        (await cached).ShouldBe(BlockStatus.Ok);
        file.SlowPathRequests.ShouldBe(0);

        await file.FlushOrThrowAsync();
        long before = file.SlowPathRequests;
        await Eventually.TrueAsync(
            async () =>
            {
                // The kernel keeps a page that something else uses at this moment.
                file.Descriptor.DropCache();
                read.AsSpan().Clear();
                (await file.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
                return file.SlowPathRequests > before;
            },
            "a read takes the slow path");
        read.ShouldBe(bytes);
    }

    [Fact]
    public async Task A_write_from_the_thread_pool_runs_on_a_worker()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");

        await Task.Run(async () => await file.WriteExactlyAsync(0, new byte[512]));

        file.SlowPathRequests.ShouldBe(1);
    }

    [Fact]
    public async Task A_write_from_a_thread_that_must_outlive_the_disk_runs_on_a_worker()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        Task<BlockStatus>? write = null;
        Thread caller = new(() =>
        {
            CallerThread.MustOutliveDisks = true;
            write = file.WriteAsync(0, new byte[512]).AsTask();
        });

        caller.Start();
        caller.Join();

        (await write!, file.SlowPathRequests).ShouldBe((BlockStatus.Ok, 1));
    }

    [Fact]
    public async Task A_scattered_write_is_allocated_at_once_if_its_file_is_too_large_for_its_ext4()
    {
        using TempDirectory directory = new();
        long lengthBytes = ((new DriveInfo(directory.Path).AvailableFreeSpace >> 30) + 256) << 30;
        await using RawFile file = RawFile.Create(directory.File("disk"), lengthBytes, options: new() { DirectLargeWrites = true });
        Assert.SkipUnless(file.Descriptor.FileSystemMagic() == Native.Constants.EXT4_SUPER_MAGIC, "only ext4 reserves so much");

        file.WriteBlocking(1L << 30, [.. Enumerable.Repeat((byte)1, 4096)]).ShouldBe(BlockStatus.Ok);

        string extents = (await Tool.RunAsync("/usr/sbin/filefrag", "-v", file.Path)).EnsureSuccess();
        extents.ShouldContain("1 extent found");
        extents.ShouldNotContain("delalloc");
    }

    [Fact]
    public async Task A_commit_past_the_page_cache_replaces_a_dirty_page()
    {
        using TempDirectory directory = new();
        await using RawFile file = RawFile.Create(directory.File("disk"), Length, options: new() { DirectLargeWrites = true });
        byte[] commit = [.. Enumerable.Repeat((byte)2, 8192)], read = new byte[8192];
        file.WriteBlocking(4096, [.. Enumerable.Repeat((byte)1, 4096)]).ShouldBe(BlockStatus.Ok);

        (await file.WriteAsync(0, commit, RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.Ok);
        await file.FlushOrThrowAsync();

        (await file.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.ShouldBe(commit);
    }

    [Fact]
    public async Task The_extents_show_a_hole_that_appeared_without_a_request()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using RawFile file = RawFile.Create(directory.File("disk"), Length);
        await file.WriteExactlyAsync(0, new byte[3 * 4096]);
        await file.GetExtentsAsync(new(0, Length), []);

        // The eviction of a preallocated range has the same effect.
        (await Tool.RunAsync("fallocate", "--punch-hole", "--offset=4096", "--length=8192", directory.File("disk"))).EnsureSuccess();

        List<BlockExtent> extents = [];
        await file.GetExtentsAsync(new(0, Length), extents);
        extents[0].Range.Length.ShouldBe(4096);
    }

    [Fact]
    public async Task The_extents_follow_every_write_and_discard()
    {
        const int Blocks = 16, BlockBytes = Length / Blocks;
        using TempDirectory directory = new(onTmpfs: true);
        await using RawFile file = Create(directory, "tmpfs");
        bool[] hasData = new bool[Blocks];
        Random random = new(7);
        for (int step = 0; step < 500; step++)
        {
            (int changed, int asked) = (random.Next(Blocks), random.Next(Blocks));
            BlockRange block = new(changed * BlockBytes, BlockBytes);
            hasData[changed] = random.Next(4) > 0;
            await (hasData[changed] ? file.WriteAsync(block.Offset, new byte[BlockBytes]) : file.DiscardAsync(block));

            List<BlockExtent> extents = [];
            await file.GetExtentsAsync(BlockRange.FromTo(asked * BlockBytes, Length), extents, maxExtents: 1);

            int run = hasData.Skip(asked).TakeWhile(other => other == hasData[asked]).Count();
            (extents[0].Kind == ExtentKind.Data, extents[0].Range.Length).ShouldBe((hasData[asked], run * BlockBytes));
        }
    }

    [Fact]
    public async Task Concurrent_sub_block_writes_of_one_block_with_O_DIRECT_all_survive()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "direct");
        byte[] expected = new byte[8192];
        new Random(5).NextBytes(expected);
        await Task.WhenAll(Enumerable.Range(0, 64).Select(i => Task.Run(async () =>
            await file.WriteExactlyAsync(i * 128, expected.AsMemory(i * 128, 128)))));
        byte[] read = new byte[8192];
        await file.ReadExactlyAsync(0, read);
        read.ShouldBe(expected);
    }

    [Fact]
    public async Task Many_concurrent_flushes_are_all_answered()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        BlockStatus[] answers = await Task.WhenAll(Enumerable.Range(0, 200).Select(i => Task.Run(async () =>
        {
            file.WriteBlocking(i * 4096, new byte[4096]).ShouldBe(BlockStatus.Ok);
            return await file.FlushAsync();
        })));
        answers.ShouldAllBe(a => a == BlockStatus.Ok);

        // Each group of flushes needs only one worker request.
        file.SlowPathRequests.ShouldBeInRange(1, 200);
    }

    [Fact]
    public async Task A_disposed_file_answers_Shutdown()
    {
        using TempDirectory directory = new();
        RawFile file = Create(directory, "cached");
        await file.DisposeAsync();
        (await file.ReadAsync(0, new byte[1])).ShouldBe(BlockStatus.Shutdown);
        (await file.WriteAsync(0, new byte[1])).ShouldBe(BlockStatus.Shutdown);
        (await file.FlushAsync()).ShouldBe(BlockStatus.Shutdown);
        await file.DisposeAsync();
    }

    [Theory, MemberData(nameof(Kinds))]
    public async Task Disposing_under_load_answers_every_request_once(string kind)
    {
        using TempDirectory directory = new(kind == "tmpfs");
        RawFile file = Create(directory, kind);
        using PooledBuffer buffer = BufferPool.Shared.Rent(4096);
        int begun = 0;
        Task[] load = [.. Enumerable.Range(0, 16).Select(i => Task.Run(async () =>
        {
            BlockStatus status = BlockStatus.Ok;
            for (int step = 0; status == BlockStatus.Ok; step++)
            {
                Interlocked.Increment(ref begun);
                status = (step % 4) switch
                {
                    0 => await file.WriteAsync(i * 65536, buffer.Memory, RequestFlags.ForceUnitAccess),
                    1 => await file.FlushAsync(),
                    2 => await file.WriteZeroesAsync(new BlockRange(i * 1000, 5000)),
                    _ => await file.ReadAsync(i * 65536, new byte[4096]),
                };
            }

            status.ShouldBe(BlockStatus.Shutdown);
        }))];
        await Eventually.TrueAsync(() => Volatile.Read(ref begun) > 500, "load runs");
        await file.DisposeAsync();
        await Task.WhenAll(load);
    }

    [Fact]
    public async Task Growing_adds_zeroes_and_shrinking_truncates()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        file.SetLength(Length + 10).ShouldBe(BlockStatus.Ok);
        file.LengthBytes.ShouldBe(Length + 10);
        byte[] tail = [1, 2, 3];
        await file.ReadExactlyAsync(Length, tail);
        tail.ShouldBe(new byte[3]);
        file.SetLength(100).ShouldBe(BlockStatus.Ok);
        (await file.ReadAsync(100, new byte[1])).ShouldBe(BlockStatus.InvalidArgument);
    }

    [Fact]
    public async Task Reading_an_externally_truncated_file_is_an_IO_error()
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        await using (FileStream other = new(file.Path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite))
        {
            other.SetLength(4096);
        }

        (await file.ReadAsync(0, new byte[8192])).ShouldBe(BlockStatus.IoError);
    }

    [Theory]
    [InlineData("read")]
    [InlineData("write")]
    [InlineData("extents")]
    public async Task A_truncated_file_never_passes_for_one_that_ends_in_zeroes(string request)
    {
        using TempDirectory directory = new();
        await using RawFile file = Create(directory, "cached");
        (await Tool.RunAsync("truncate", "-s", "4096", file.Path)).EnsureSuccess();

        BlockStatus status = await (request switch
        {
            "read" => file.ReadAsync(Length - 4096, new byte[4096]),
            "write" => file.WriteAsync(Length - 4096, new byte[4096]),
            _ => file.GetExtentsAsync(new(0, Length), []),
        });

        (status, file.FlushFailure).ShouldBe((BlockStatus.IoError, BlockStatus.IoError));
        new FileInfo(file.Path).Length.ShouldBe(4096);
    }

    [Fact]
    public async Task A_large_write_reaches_ext4_in_pieces_that_keep_the_folios_small()
    {
        using TempDirectory directory = new();
        string type = (await Tool.RunAsync("stat", "-f", "-c", "%t", directory.Path)).EnsureSuccess();
        Assert.SkipUnless(type.Trim() == "ef53", "the temporary directory is not on ext4");
        await using RawFile file = Create(directory, "cached");

        long before = WriteCallsOfThisThread();
        BlockStatus write = file.WriteBlocking(0, new byte[1 << 20]);
        long calls = WriteCallsOfThisThread() - before;

        write.ShouldBe(BlockStatus.Ok);
        calls.ShouldBeGreaterThanOrEqualTo(16);
    }

    private static long WriteCallsOfThisThread() => long.Parse(
        System.IO.File.ReadLines("/proc/thread-self/io").Single(line => line.StartsWith("syscw:", StringComparison.Ordinal))[6..],
        System.Globalization.CultureInfo.InvariantCulture);

    private static RawFile Create(TempDirectory directory, string kind) =>
        RawFile.Create(directory.File("disk"), Length, options: new RawFileOptions { DirectIo = kind == "direct" });
}
