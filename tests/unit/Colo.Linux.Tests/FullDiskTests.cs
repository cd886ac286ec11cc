using Colo.Blocks;
using Colo.Testing;

namespace Colo.Linux.Tests;

/// <summary>A file system that really is full: a tmpfs of two mebibytes.</summary>
public sealed class FullDiskTests : IAsyncLifetime
{
    private readonly TempDirectory directory = new();

    public async ValueTask InitializeAsync() =>
        (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", "size=2M", "colo-test", directory.Path)).EnsureSuccess();

    public async ValueTask DisposeAsync()
    {
        (await Tool.RunAsync("umount", "--lazy", directory.Path)).EnsureSuccess();
        directory.Dispose();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_write_to_a_full_file_system_answers_ENOSPC_and_earlier_data_stays()
    {
        await using RawFile file = RawFile.Create(directory.File("disk"), 16 << 20);
        byte[] block = new byte[64 << 10];
        block.AsSpan().Fill(9);
        BlockStatus status = BlockStatus.Ok;
        long offset = 0;
        while (status == BlockStatus.Ok)
        {
            status = await file.WriteAsync(offset, block);
            offset += status == BlockStatus.Ok ? block.Length : 0;
        }

        status.ShouldBe(BlockStatus.NoSpace);
        offset.ShouldBeInRange(1 << 20, 2 << 20);
        byte[] read = new byte[offset];
        await file.ReadExactlyAsync(0, read);
        read.ShouldAllBe(b => b == 9);

        // Freed space can be reused.
        (await file.DiscardAsync(new BlockRange(0, block.Length))).ShouldBe(BlockStatus.Ok);
        (await file.WriteAsync(8 << 20, block.AsMemory(0, block.Length / 2))).ShouldBe(BlockStatus.Ok);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_FUA_write_that_finds_no_space_does_not_poison_later_flushes()
    {
        await using RawFile file = RawFile.Create(directory.File("disk"), 16 << 20);
        (await file.WriteAsync(0, new byte[4 << 20], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.NoSpace);
        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_file_that_was_first_mapped_on_a_full_file_system_reports_its_holes_when_there_is_space_again()
    {
        await using RawFile file = RawFile.Create(directory.File("disk"), 16 << 20);
        (await file.WriteAsync(0, new byte[4 << 20])).ShouldBe(BlockStatus.NoSpace);
        BlockRange hole = new(8 << 20, 1 << 20);
        List<BlockExtent> whileFull = [], afterwards = [];
        (await file.GetExtentsAsync(hole, whileFull)).ShouldBe(BlockStatus.Ok);

        (await file.DiscardAsync(new BlockRange(0, 1 << 20))).ShouldBe(BlockStatus.Ok);
        (await file.GetExtentsAsync(hole, afterwards)).ShouldBe(BlockStatus.Ok);

        whileFull.ShouldHaveSingleItem().Kind.ShouldBe(ExtentKind.Data);
        afterwards.ShouldHaveSingleItem().Kind.ShouldBe(ExtentKind.Hole | ExtentKind.Zero);
    }

    [Fact(NeedsRoot = true)]
    public void A_state_file_with_slots_can_be_written_on_a_full_disk_for_ever()
    {
        const int SlotBytes = 32 << 10;
        AtomicFile file = new(directory.File("state"), "TERM", slotBytes: SlotBytes);
        file.Write([1]);
        using FileStream ballast = File.Create(directory.File("ballast"));
        byte[] large = new byte[SlotBytes / 2];
        for (byte i = 2; i < 20; i++)
        {
            // Another file takes every block that becomes free.
            Should.Throw<IOException>(() =>
            {
                while (true)
                {
                    ballast.Write(new byte[4096]);
                    ballast.Flush();
                }
            });
            large.AsSpan().Fill(i);
            file.Write(large);
            new AtomicFile(file.Path, "TERM").Read()!.Bytes.ToArray().ShouldBe(large);
        }

        Should.Throw<StateFileException>(() => new AtomicFile(directory.File("other"), "TERM").Write(new byte[4096]));
    }

    [Fact(NeedsRoot = true)]
    public void A_preallocation_that_does_not_fit_leaves_no_file_behind()
    {
        FileOpenException e = Should.Throw<FileOpenException>(() => RawFile.Create(directory.File("disk"), 16 << 20, preallocate: true));
        e.Error.ShouldBe(FileOpenError.NoSpace);
        e.Message.ShouldContain(directory.File("disk"));
        File.Exists(directory.File("disk")).ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public void A_state_file_that_cannot_be_replaced_keeps_its_old_content()
    {
        AtomicFile state = new(directory.File("state"), "TERM");
        state.Write([1, 2, 3]);
        Should.Throw<StateFileException>(() => state.Write(new byte[4 << 20])).Error.ShouldBe(StateFileError.Io);
        new AtomicFile(directory.File("state"), "TERM").Read()!.Bytes.ToArray().ShouldBe([1, 2, 3]);
    }
}
