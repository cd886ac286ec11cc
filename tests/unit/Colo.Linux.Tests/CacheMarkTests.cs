using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Linux.Tests;

public sealed class CacheMarkTests
{
    [Fact]
    public async Task A_mark_outlives_its_process_but_not_the_mount()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        using TempDirectory directory = new();
        await using ForgetfulPool pool = await ForgetfulPool.CreateAsync(directory.File("node"));
        string file = Path.Combine(pool.Directory, "disk.raw");
        await File.WriteAllTextAsync(file, "x");
        CacheMark.IsSet(file).ShouldBeFalse();
        CacheMark.Set(file);
        CacheMark.IsSet(file).ShouldBeTrue();

        await pool.MountAgainAsync();
        CacheMark.IsSet(file).ShouldBeFalse();
    }
}
