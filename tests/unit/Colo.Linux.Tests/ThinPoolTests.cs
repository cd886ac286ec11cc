using Colo.Blocks;
using Colo.Testing;

namespace Colo.Linux.Tests;

/// <summary>ext4 on an overcommitted device. Writes succeed, and the flush fails.</summary>
public sealed class ThinPoolTests : IAsyncLifetime
{
    private const int Block = 1 << 20;

    private readonly TempDirectory directory = new();
    private string device = "";

    private string Pool => directory.File("pool");

    private string Ballast => directory.File("room/ballast");

    public async ValueTask InitializeAsync()
    {
        Directory.CreateDirectory(directory.File("room"));
        Directory.CreateDirectory(Pool);
        (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", "size=24M", "colo-test", directory.File("room"))).EnsureSuccess();
        string image = directory.File("room/disk.img");
        (await Tool.RunAsync("truncate", "-s", "64M", image)).EnsureSuccess();
        (await Tool.RunAsync("mkfs.ext4", "-q", "-O", "^has_journal", "-E", "lazy_itable_init=0,nodiscard", "-m", "0", image))
            .EnsureSuccess();
        ToolResult loop = await Tool.RunAsync("losetup", "--find", "--show", image);
        Assert.SkipUnless(loop.ExitCode == 0, $"no loop device can be made here: {loop.Error}");
        device = loop.Output.Trim();
        (await Tool.RunAsync("mount", device, Pool)).EnsureSuccess();
    }

    public async ValueTask DisposeAsync()
    {
        // The loop device closes its image after losetup has returned, and a process that another test forks inherits our open files.
        if (device.Length > 0)
        {
            await Tool.RunAsync("umount", "--lazy", Pool);
            await Tool.RunAsync("losetup", "--detach", device);
        }

        (await Tool.RunAsync("umount", "--lazy", directory.File("room"))).EnsureSuccess();
        directory.Dispose();
    }

    [Theory(NeedsRoot = true)]
    [InlineData(RequestFlags.None)]
    [InlineData(RequestFlags.ForceUnitAccess)]
    public async Task What_is_written_again_after_a_failed_flush_is_on_the_disk(RequestFlags flags)
    {
        byte[] content = new byte[Block];
        content.AsSpan().Fill(0x22);
        await using (RawFile file = RawFile.Create(Path.Combine(Pool, "disk.raw"), 16 * Block))
        {
            (await file.WriteAsync(0, content)).ShouldBe(BlockStatus.Ok);
            (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
            await Tool.RunAsync("dd", "if=/dev/zero", $"of={Ballast}", "bs=64k");

            // Only the flush detects that the device is full.
            (await file.WriteAsync(8 * Block, content, flags) == BlockStatus.Ok).ShouldBe(flags == RequestFlags.None);
            (await file.FlushAsync()).ShouldNotBe(BlockStatus.Ok);
        }

        File.Delete(Ballast);

        // A write that was still under way when the file was closed may fail after that. The first flush reports it.
        if (await WriteAndFlushAsync(content) != BlockStatus.Ok)
        {
            (await WriteAndFlushAsync(content)).ShouldBe(BlockStatus.Ok);
        }

        await using RawFile again = RawFile.Open(Path.Combine(Pool, "disk.raw"));
        again.Descriptor.DropCache();
        byte[] read = new byte[Block];
        (await again.ReadAsync(8 * Block, read)).ShouldBe(BlockStatus.Ok);
        read.AsSpan().SequenceEqual(content).ShouldBeTrue("the content after it was read from the disk again");
    }

    [Fact(NeedsRoot = true)]
    public async Task Pages_that_a_dead_process_failed_to_flush_are_not_read_from_the_cache()
    {
        string disk = Path.Combine(Pool, "disk.raw"), marker = directory.File("flush.slow");
        await RawFile.Create(disk, Block).DisposeAsync();
        await Tool.RunAsync("sync", "--file-system", disk);
        await Tool.RunAsync("dd", "if=/dev/zero", $"of={Ballast}", "bs=64k");
        (await Tool.RunAsync("dd", "if=/dev/urandom", $"of={disk}", "bs=1M", "count=1", "conv=notrunc,fdatasync")).ExitCode.ShouldBe(1);
        Assert.SkipWhen(File.ReadAllBytes(disk).All(b => b == 0), "the kernel has already evicted the pages");
        File.WriteAllBytes(marker, []);

        await using RawFile file = RawFile.Open(disk, new() { FlushNote = new(marker) });

        byte[] read = new byte[Block];

        // The kernel may fail a read of blocks that never reached the device.
        (await file.ReadAsync(0, read)).ShouldBeOneOf(BlockStatus.Ok, BlockStatus.IoError);
        read.All(b => b == 0).ShouldBeTrue("the lost data must not be returned");
        File.Exists(marker).ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public async Task New_blocks_whose_flush_failed_read_as_zeroes_after_the_next_open()
    {
        string disk = Path.Combine(Pool, "disk.raw"), note = directory.File("note");
        byte[] expected = new byte[16 * Block];
        await using (RawFile file = RawFile.Create(disk, expected.Length, options: new() { FlushNote = new(note) }))
        {
            foreach (int flushed in new[] { 0, 2 * Block, 4 * Block })
            {
                expected.AsSpan(flushed, Block).Fill(0x22);
                (await file.WriteAsync(flushed, expected.AsMemory(flushed, Block))).ShouldBe(BlockStatus.Ok);
            }

            (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
            await Tool.RunAsync("dd", "if=/dev/zero", $"of={Ballast}", "bs=64k");
            (await file.WriteAsync(Block, expected.AsMemory(0, Block))).ShouldBe(BlockStatus.Ok);
            (await file.WriteAsync(3 * Block, expected.AsMemory(0, Block))).ShouldBe(BlockStatus.Ok);
            (await file.FlushAsync()).ShouldNotBe(BlockStatus.Ok);
        }

        File.Delete(Ballast);

        await using RawFile again = RawFile.Open(disk, new() { FlushNote = new(note) });
        byte[] read = new byte[expected.Length];
        (await again.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.ShouldBe(expected);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_fua_write_that_fits_only_partly_does_not_hide_a_failed_writeback()
    {
        string disk = Path.Combine(Pool, "disk.raw");
        byte[] content = new byte[8 * Block];
        content.AsSpan().Fill(0x22);
        await using RawFile file = RawFile.Create(disk, 16 * Block);
        (await file.WriteAsync(0, content.AsMemory(0, Block), RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.Ok);
        await Tool.RunAsync("dd", "if=/dev/zero", $"of={Ballast}", "bs=64k");
        (await file.WriteAsync(8 * Block, content.AsMemory(0, Block))).ShouldBe(BlockStatus.Ok);
        (await Tool.RunAsync("sync", "--file-system", disk)).ExitCode.ShouldBe(1);
        File.Delete(Ballast);
        await Tool.RunAsync("fallocate", "--length", "64M", Path.Combine(Pool, "filler"));

        (await file.WriteAsync(0, content, RequestFlags.ForceUnitAccess)).ShouldNotBe(BlockStatus.Ok);

        (await file.FlushAsync()).ShouldNotBe(BlockStatus.Ok);
    }

    /// <summary>dd plays the process that dies when its flush has got the error.</summary>
    [Fact(NeedsRoot = true)]
    public async Task A_fast_flush_that_was_interrupted_counts_as_a_loss_only_after_a_failed_writeback()
    {
        string disk = Path.Combine(Pool, "disk.raw");
        await RawFile.Create(disk, Block).DisposeAsync();
        using TempDirectory healthy = new(onTmpfs: true);
        IsLostAfterInterruptedFlush("healthy", healthy.Path).ShouldBeFalse();

        await Tool.RunAsync("dd", "if=/dev/zero", $"of={Ballast}", "bs=64k");
        (await Tool.RunAsync("dd", "if=/dev/urandom", $"of={disk}", "bs=1M", "count=1", "conv=notrunc,fdatasync")).ExitCode.ShouldBe(1);
        File.Delete(Ballast);

        IsLostAfterInterruptedFlush("first", disk).ShouldBeTrue();
        IsLostAfterInterruptedFlush("second", disk).ShouldBeTrue("Linux reports the error once, but it may concern each volume");

        bool IsLostAfterInterruptedFlush(string volume, string path)
        {
            // The dead process has left the files that existed at the start of its flush.
            FlushNote dead = new(directory.File("dead")), next = new(directory.File(volume));
            FlushNote.Flush flush = dead.Begin();
            File.Copy(dead.Path + ".running", next.Path + ".running");
            flush.End(hasLost: false);

            next.CheckInterruptedFlush(path);
            return File.Exists(next.Path);
        }
    }

    private async Task<BlockStatus> WriteAndFlushAsync(byte[] content)
    {
        await using RawFile file = RawFile.Open(Path.Combine(Pool, "disk.raw"));
        (await file.WriteAsync(8 * Block, content)).ShouldBe(BlockStatus.Ok);
        return await file.FlushAsync();
    }
}
