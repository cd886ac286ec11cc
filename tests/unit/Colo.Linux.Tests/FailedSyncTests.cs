using System.Globalization;
using Colo.Blocks;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Linux.Tests;

/// <summary>
/// Only the fsync of files fails. The sync of their directory succeeds, so that it cannot report the error in their place.
/// </summary>
public sealed class FailedSyncTests : IAsyncLifetime
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private FaultyDisk disk = null!;

    public async ValueTask InitializeAsync() => disk = await FaultyDisk.CreateAsync(directory.File("disk"), "colo-test", canFail: true);

    public async ValueTask DisposeAsync()
    {
        await disk.DisposeAsync();
        directory.Dispose();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_state_file_whose_own_fsync_fails_is_not_replaced()
    {
        string path = Path.Combine(disk.Directory, "state");
        AtomicFile state = new(path, "TERM");
        state.Write([1]);
        Func<Task> heal = await disk.FailFileFlushesAsync();
        StateFileException failure = Should.Throw<StateFileException>(() => state.Write([2]));
        failure.Error.ShouldBe(StateFileError.Io);
        failure.Message.ShouldContain("fsync failed");
        new AtomicFile(path, "TERM").Read()!.Bytes.ToArray().ShouldBe([1]);

        await heal();
        state.Write([3]);
        new AtomicFile(path, "TERM").Read()!.Bytes.ToArray().ShouldBe([3]);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_slot_whose_fsync_failed_is_written_again_before_the_other_one_is_overwritten()
    {
        string path = Path.Combine(disk.Directory, "state");
        AtomicFile state = new(path, "TERM", slotBytes: 4096);
        state.Write([1]);
        Func<Task> heal = await disk.FailFileFlushesAsync();
        Should.Throw<StateFileException>(() => state.Write([2])).Error.ShouldBe(StateFileError.Io);
        Should.Throw<StateFileException>(() => state.Write([3])).Error.ShouldBe(StateFileError.Io);
        byte[] file = await File.ReadAllBytesAsync(path);
        file[36].ShouldBe((byte)1, "the only slot that is on disk");

        await heal();
        state.Write([4]);
        new AtomicFile(path, "TERM").Read()!.Bytes.ToArray().ShouldBe([4]);
    }

    [Fact(NeedsRoot = true)]
    public async Task An_open_after_a_slow_flush_drops_dirty_pages_from_the_cache_too()
    {
        const int Pages = 1024;
        await using ForgetfulPool ext4 = await ForgetfulPool.CreateAsync(directory.File("ext4"));
        string path = Path.Combine(ext4.Directory, "disk");
        await File.WriteAllBytesAsync(path, new byte[Pages * 4096]);
        await File.WriteAllBytesAsync(directory.File("note"), []);

        await using RawFile opened = RawFile.Open(path, new() { FlushNote = new(directory.File("note")) });

        // The open itself reads a few pages.
        string cached = (await Tool.RunAsync("fincore", "--noheadings", "--output", "PAGES", path)).EnsureSuccess();
        int.Parse(cached, CultureInfo.InvariantCulture).ShouldBeLessThan(Pages / 8);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_sync_that_fails_in_the_open_after_a_slow_flush_is_noted_for_the_next_open()
    {
        string path = Path.Combine(disk.Directory, "disk");
        await File.WriteAllBytesAsync(path, new byte[4096]);
        await File.WriteAllBytesAsync(directory.File("note"), []);
        FlushNote note = new(directory.File("note"));
        Func<Task> heal = await disk.FailFileFlushesAsync();

        Should.Throw<IOException>(() => RawFile.Open(path, new() { FlushNote = note })).Message.ShouldContain("opened again");
        note.HasFailed.ShouldBeTrue();

        await heal();
        await using RawFile opened = RawFile.Open(path, new() { FlushNote = note });
        note.HasFailed.ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public void A_file_with_slots_and_a_bad_block_is_replaced_only_by_a_writer_that_knows_its_content()
    {
        string path = Path.Combine(disk.Directory, "state");
        AtomicFile state = new(path, "TERM", slotBytes: 4096);
        long first = state.Write([1]);
        disk.BreakFile(path);

        Should.Throw<StateFileException>(() => new AtomicFile(path, "TERM", slotBytes: 4096).Write([2])).Error.ShouldBe(StateFileError.Io);
        state.Write([3]);

        new AtomicFile(path, "TERM").Read(minimumSequence: first + 1)!.Bytes.ToArray().ShouldBe([3]);
    }

    [Theory(NeedsRoot = true)]
    [InlineData("flush")]
    [InlineData("FUA write")]
    [InlineData("state file")]
    public async Task A_failed_flush_of_the_disks_cache_fails_its_other_files_that_have_unflushed_writes(string call)
    {
        FlushNote note = new(directory.File("note"));
        await using RawFile first = RawFile.Create(Path.Combine(disk.Directory, "first"), 4096);
        await using RawFile second = RawFile.Create(Path.Combine(disk.Directory, "second"), 4096, options: new() { FlushNote = note });
        await using RawFile elsewhere = RawFile.Create(directory.File("elsewhere"), 4096);
        await using RawFile idle = RawFile.Create(Path.Combine(disk.Directory, "idle"), 4096);
        await second.WriteAsync(0, new byte[512]);
        await elsewhere.WriteAsync(0, new byte[512]);

        Func<Task> heal = await disk.FailFileFlushesAsync();
        if (call == "state file")
        {
            Should.Throw<StateFileException>(() => new AtomicFile(Path.Combine(disk.Directory, "state"), "TERM").Write([1]));
        }
        else
        {
            (await (call == "flush" ? first.FlushAsync() : first.WriteAsync(0, new byte[512], RequestFlags.ForceUnitAccess)))
                .ShouldBe(BlockStatus.IoError);
        }

        await heal();

        (await second.FlushAsync()).ShouldBe(BlockStatus.IoError);
        note.HasFailed.ShouldBeTrue("the next process must learn of it too");
        (await elsewhere.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await idle.FlushAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_failed_writeback_fails_the_other_files_too_because_the_disk_may_have_reset()
    {
        await using FaultyDisk cached = await FaultyDisk.CreateAsync(directory.File("cached"), "colo-test", true, cachesWrites: true);
        await using RawFile other = RawFile.Create(Path.Combine(cached.Directory, "other"), 4096);
        await using RawFile bad = RawFile.Create(Path.Combine(cached.Directory, "bad"), 4096);
        cached.BreakFile(bad.Path);
        (await bad.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);
        (await other.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);

        (await bad.FlushAsync()).ShouldBe(BlockStatus.IoError);

        (await other.FlushAsync()).ShouldBe(BlockStatus.IoError);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_fua_write_to_an_unreadable_block_or_a_truncated_file_does_not_fail_the_other_files_of_that_disk()
    {
        await using RawFile other = RawFile.Create(Path.Combine(disk.Directory, "other"), 4096);
        await using RawFile bad = RawFile.Create(Path.Combine(disk.Directory, "bad"), 4096);
        (await other.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);
        await using RawFile cut = RawFile.Create(Path.Combine(disk.Directory, "cut"), 4096);
        (await Tool.RunAsync("truncate", "--size=0", cut.Path)).EnsureSuccess();
        disk.BreakFile(bad.Path);

        (await cut.FlushAsync()).ShouldBe(BlockStatus.IoError);
        (await bad.WriteAsync(0, new byte[4096], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.IoError);

        (await other.FlushAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_fua_write_to_a_part_of_an_unreadable_page_does_not_count_as_a_failed_flush()
    {
        await using RawFile file = RawFile.Create(Path.Combine(disk.Directory, "file"), 4096);
        Action heal = disk.BreakFile(file.Path);
        (await file.WriteAsync(0, new byte[512], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.IoError);

        heal();

        (await file.FlushAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_failed_fsync_is_reported_with_path_and_errno()
    {
        string path = Path.Combine(disk.Directory, "file");
        using FileStream file = File.Create(path);
        FileSync.Flush(file.SafeFileHandle, path);
        await disk.FailFileFlushesAsync();
        IOException failure = Should.Throw<IOException>(() => FileSync.Flush(file.SafeFileHandle, path));
        failure.Message.ShouldContain(path);
        failure.HResult.ShouldBe(Native.Errno.EIO);
        Directories.Sync(disk.Directory).ShouldBe(BlockStatus.Ok);
    }
}
