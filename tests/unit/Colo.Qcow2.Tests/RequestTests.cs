using Colo.Blocks;
using Colo.Testing;

namespace Colo.Qcow2.Tests;

public class RequestTests
{
    private static Qcow2Image Create(MemoryImageFile file) => Qcow2Image.Create(file, 1 << 20);

    [Fact]
    public async Task Ranges_past_the_end_are_refused_as_NBD_specifies()
    {
        await using Qcow2Image image = Create(new());

        (await image.WriteAsync((1 << 20) - 1, new byte[2])).ShouldBe(BlockStatus.NoSpace);
        (await image.WriteZeroesAsync(new(1 << 20, 1))).ShouldBe(BlockStatus.NoSpace);
        (await image.ReadAsync(1 << 20, new byte[1])).ShouldBe(BlockStatus.InvalidArgument);
        (await image.DiscardAsync(new(0, (1 << 20) + 1))).ShouldBe(BlockStatus.InvalidArgument);
        (await image.GetExtentsAsync(new(0, long.MaxValue), [])).ShouldBe(BlockStatus.InvalidArgument);
        (await image.ReadAsync(-1, new byte[1])).ShouldBe(BlockStatus.InvalidArgument);
    }

    [Fact]
    public async Task A_read_only_image_refuses_every_change_and_writes_nothing()
    {
        MemoryImageFile written = new();
        await Create(written).DisposeAsync();
        MemoryImageFile file = new(written.Snapshot()) { IsReadOnly = true };

        await using (Qcow2Image image = Qcow2Image.Open(file))
        {
            image.Capabilities.IsReadOnly.ShouldBeTrue();
            (await image.WriteAsync(0, new byte[1])).ShouldBe(BlockStatus.NotPermitted);
            (await image.WriteZeroesAsync(new(0, 1))).ShouldBe(BlockStatus.NotPermitted);
            (await image.DiscardAsync(new(0, 1))).ShouldBe(BlockStatus.NotPermitted);
            (await image.MakeEmptyAsync()).ShouldBe(BlockStatus.NotPermitted);
            (await image.FlushAsync()).ShouldBe(BlockStatus.Ok);
        }

        file.Changes.ShouldBeEmpty();
    }

    [Fact]
    public async Task A_buffer_grows_within_its_L1_cluster_and_keeps_its_grains()
    {
        const long Largest = 16L << 40;
        using TempDirectory directory = new(onTmpfs: true);
        string path = directory.File("buffer.qcow2");
        await using (Qcow2Image small = Qcow2Image.Create(ImageFile.Create(path), 1 << 20))
        {
            await small.WriteAsync(0, new byte[] { 1 });
        }

        Qcow2Image.TryGrow(ImageFile.Open(path), Largest + 4096).ShouldBeFalse();
        Qcow2Image.TryGrow(ImageFile.Open(path), Largest).ShouldBeTrue();

        await using (Qcow2Image grown = Qcow2Image.Open(ImageFile.Open(path)))
        {
            (await grown.WriteAsync(Largest - 1, new byte[] { 2 })).ShouldBe(BlockStatus.Ok);
        }

        (await Tool.RunAsync("qemu-io", "-r", "-c", "read -P 1 0 1", "-c", $"read -P 2 {Largest - 1} 1", path)).EnsureSuccess()
            .ShouldNotContain("failed");
    }

    [Fact]
    public async Task A_disposed_image_answers_ESHUTDOWN()
    {
        Qcow2Image image = Create(new());
        await image.DisposeAsync();

        (await image.ReadAsync(0, new byte[1])).ShouldBe(BlockStatus.Shutdown);
        (await image.WriteAsync(0, new byte[1])).ShouldBe(BlockStatus.Shutdown);
        (await image.FlushAsync()).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task Extents_distinguish_data_zero_and_hole_by_the_grain()
    {
        await using Qcow2Image image = Create(new());
        await image.WriteAsync(4096, new byte[4096]);
        await image.WriteZeroesAsync(new(8192, 4096));
        List<BlockExtent> extents = [];

        (await image.GetExtentsAsync(new(0, 1 << 20), extents)).ShouldBe(BlockStatus.Ok);

        ExtentKind hole = ExtentKind.Hole | ExtentKind.Zero;
        extents.ShouldBe(
        [
            new(new(0, 4096), hole),
            new(new(4096, 4096), ExtentKind.Data),
            new(new(8192, 4096), ExtentKind.Zero),
            BlockExtents(12288, 1 << 20, hole),
        ]);
        extents.Clear();
        (await image.GetExtentsAsync(new(0, 1 << 20), extents, maxExtents: 2)).ShouldBe(BlockStatus.Ok);
        extents.Count.ShouldBe(2);
    }

    [Fact]
    public async Task A_full_medium_answers_ENOSPC_and_the_image_goes_on_afterwards()
    {
        MemoryImageFile file = new() { Records = false };
        Qcow2Image image = Create(file);
        await image.WriteAsync(0, new byte[4096]);
        file.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;

        (await image.WriteAsync(512 << 10, new byte[4096])).ShouldBe(BlockStatus.NoSpace);
        file.Fault = null;
        byte[] data = new byte[4096];
        Array.Fill(data, (byte)7);
        (await image.WriteAsync(512 << 10, data)).ShouldBe(BlockStatus.Ok);

        (await RandomHistoryTests.ReadAllAsync(image))[(512 << 10)..((512 << 10) + 4096)].ShouldBe(data);
        new Qcow2References(file.Snapshot()).Corruptions.ShouldBeEmpty();
    }

    [Fact]
    public async Task An_error_at_any_change_of_the_file_is_returned_and_leaves_a_whole_image()
    {
        for (int failing = 0; failing < 60; failing++)
        {
            MemoryImageFile file = new() { Records = false };
            await using Qcow2Image image = Qcow2Image.Create(file, 1 << 20, clusterBits: 14);
            byte[] expected = new byte[image.LengthBytes];
            int countdown = failing;
            int errors = 0;
            file.Fault = (name, _) => name != "read" && countdown-- == 0 ? BlockStatus.IoError : BlockStatus.Ok;
            for (int i = 0; i < 24; i++)
            {
                if (i == 12)
                {
                    await RetryAsync(image.MakeEmptyAsync);
                    expected.AsSpan().Clear();
                }

                byte[] data = new byte[3000];
                Array.Fill(data, (byte)(i + 1));
                int offset = i * 8000;
                await RetryAsync(() => image.WriteAsync(offset, data));
                data.CopyTo(expected, offset);
            }

            errors.ShouldBe(countdown < 0 ? 1 : 0);
            (await RandomHistoryTests.ReadAllAsync(image)).ShouldBe(expected);
            byte[] content = file.Snapshot();
            new Qcow2References(content).Corruptions.ShouldBeEmpty();
            await using Qcow2Image again = Qcow2Image.Open(new MemoryImageFile(content));
            (await RandomHistoryTests.ReadAllAsync(again)).ShouldBe(expected);

            async Task RetryAsync(Func<ValueTask<BlockStatus>> request)
            {
                if (await request() != BlockStatus.Ok)
                {
                    errors++;
                    (await request()).ShouldBe(BlockStatus.Ok);
                }
            }
        }
    }

    [Fact]
    public async Task A_buffer_grows_past_its_first_refcount_block_and_is_emptied()
    {
        // With clusters of 16 KiB, a refcount block covers 8192 of them.
        const int Clusters = 9000;
        using TempDirectory directory = new(onTmpfs: true);
        string path = directory.File("large");
        Qcow2Image image = Qcow2Image.Create(ImageFile.Create(path), Clusters << 14, clusterBits: 14);
        for (int i = 0; i < Clusters; i++)
        {
            (await image.WriteAsync((long)i << 14, new byte[] { 1 })).ShouldBe(BlockStatus.Ok);
        }

        await image.DisposeAsync();
        (await Tool.RunAsync("qemu-img", "check", "-f", "qcow2", path)).EnsureSuccess();
        image = Qcow2Image.Open(ImageFile.Open(path));
        (await image.MakeEmptyAsync()).ShouldBe(BlockStatus.Ok);
        (await image.WriteAsync(0, new byte[] { 1 })).ShouldBe(BlockStatus.Ok);
        await image.DisposeAsync();
        (await Tool.RunAsync("qemu-img", "check", "-f", "qcow2", path)).EnsureSuccess();
        new FileInfo(path).Length.ShouldBeLessThan(1 << 20);
    }

    [Fact]
    public async Task FUA_flushes_and_a_plain_write_of_a_buffer_does_not()
    {
        MemoryImageFile file = new();
        await using Qcow2Image image = Create(file);
        await image.WriteAsync(0, new byte[4096]);
        file.Flushes.ShouldBe(0);

        (await image.WriteAsync(0, new byte[4096], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.Ok);

        file.Flushes.ShouldBe(1);
    }

    [Fact]
    public async Task A_FUA_write_whose_data_is_not_flushed_adds_no_grain()
    {
        MemoryImageFile file = new() { Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok };
        await using Qcow2Image image = Create(file);

        (await image.WriteAsync(0, new byte[4096], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.IoError);

        List<BlockExtent> extents = [];
        await image.GetExtentsAsync(new(0, 4096), extents);
        extents.ShouldHaveSingleItem().Kind.HasFlag(ExtentKind.Hole).ShouldBeTrue();
    }

    [Fact]
    public async Task A_failed_flush_returns_its_error()
    {
        MemoryImageFile file = new() { Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok };
        await using Qcow2Image image = Create(file);

        (await image.FlushAsync()).ShouldBe(BlockStatus.IoError);
    }

    [Theory]
    [InlineData(13)]
    [InlineData(22)]
    public void Impossible_cluster_sizes_are_refused_with_the_allowed_range(int clusterBits) =>
        Should.Throw<ArgumentException>(() => Qcow2Image.Create(new MemoryImageFile(), 1, clusterBits: clusterBits))
            .Message.ShouldContain("14 to 21 are allowed");

    private static BlockExtent BlockExtents(long from, long to, ExtentKind kind) => new(BlockRange.FromTo(from, to), kind);
}
