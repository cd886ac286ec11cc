using Colo.Blocks;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Qcow2.Tests;

public class ImageFileTests
{
    [Fact]
    public async Task A_flush_fails_if_another_file_got_an_error_of_the_disks_cache_since_the_write()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        using TempDirectory directory = new(onTmpfs: true);
        await using FaultyDisk disk = await FaultyDisk.CreateAsync(directory.Path, "colo-qcow2-test", canFail: true);
        using ImageFile failing = Create("failing"), written = Create("written"), flushed = Create("flushed");
        written.Write(0, [1]).ShouldBe(BlockStatus.Ok);
        flushed.Write(0, [1]).ShouldBe(BlockStatus.Ok);
        flushed.Flush().ShouldBe(BlockStatus.Ok);

        Func<Task> heal = await disk.FailFileFlushesAsync();
        failing.Flush().ShouldBe(BlockStatus.IoError);
        await heal();

        written.Flush().ShouldBe(BlockStatus.IoError);
        flushed.Flush().ShouldBe(BlockStatus.Ok);

        ImageFile Create(string name) => ImageFile.Create(Path.Combine(disk.Directory, name));
    }
}
