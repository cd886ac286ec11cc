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

    [Fact]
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

    [Fact]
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

    [Fact]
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
