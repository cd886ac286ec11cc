using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Colo.Testing.Disks;

/// <summary>A pool on its own ext4, which can hang or lose all unflushed data. Needs root.</summary>
public sealed partial class ForgetfulPool : IAsyncDisposable
{
    /// <summary>For a volume of 16 MiB with its buffers.</summary>
    private const int SizeMebibytes = 128;

    /// <summary>EXT4_IOC_SHUTDOWN, and EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more is written to the device.</summary>
    private const uint Shutdown = 0x8004587d;
    private const int WithoutFlush = 2;

    private readonly string image;

    private ForgetfulPool(string root, string? mountPoint)
    {
        (Directory, image) = (mountPoint ?? Path.Combine(root, "pool"), root + ".image");
        System.IO.Directory.CreateDirectory(Directory);
    }

    public string Directory { get; }

    public static async Task<ForgetfulPool> CreateAsync(string root, string? mountPoint = null)
    {
        ForgetfulPool pool = new(root, mountPoint);
        await using (FileStream file = File.Create(pool.image))
        {
            file.SetLength((long)SizeMebibytes << 20);
        }

        (await Tool.RunAsync("mkfs.ext4", "-q", "-F", pool.image)).EnsureSuccess();
        await pool.MountAsync();
        return pool;
    }

    public void LoseDevice()
    {
        using SafeFileHandle directory = new(Open(Directory, 0), ownsHandle: true);
        int flags = WithoutFlush;
        if (Control(directory.DangerousGetHandle().ToInt32(), Shutdown, ref flags) != 0)
        {
            throw new IOException($"{Directory} cannot be shut down");
        }
    }

    /// <summary>Changes one byte of the first block that is filled with the pattern. The page cache keeps the former content.</summary>
    public void DamageMedium(byte pattern)
    {
        int offset = File.ReadAllBytes(image).AsSpan().IndexOf([.. Enumerable.Repeat(pattern, 4096)]);
        using SafeFileHandle medium = File.OpenHandle(image, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        RandomAccess.Write(medium, [(byte)~pattern], offset >= 0 ? offset : throw new IOException($"{image} has no such block"));
    }

    /// <summary>Every write waits until <see cref="GoOnAsync"/>.</summary>
    public async Task HangAsync() => (await Tool.RunAsync("fsfreeze", "--freeze", Directory)).EnsureSuccess();

    public async Task GoOnAsync() => (await Tool.RunAsync("fsfreeze", "--unfreeze", Directory)).EnsureSuccess();

    public async Task TakeSnapshotAsync()
    {
        await HangAsync();
        (await Tool.RunAsync("cp", "--sparse=always", image, image + ".snapshot")).EnsureSuccess();
        await GoOnAsync();
    }

    /// <summary>All files of the pool must be closed first.</summary>
    public Task RevertAsync()
    {
        // The loop device keeps the former image until the pool is unmounted.
        File.Move(image + ".snapshot", image, overwrite: true);
        return MountAgainAsync();
    }

    /// <summary>All files of the pool must be closed first.</summary>
    public async Task MountAgainAsync()
    {
        // This does nothing after LoseDevice.
        await Tool.RunAsync("sync", "--file-system", Directory);
        await Eventually.TrueAsync(async () => (await Tool.RunAsync("umount", Directory)).ExitCode == 0, "the pool is unmounted");

        // Another test's mount namespace may still hold the file system. A mount of the same file would get that one again.
        if ((await Tool.RunAsync("losetup", "--associated", image)).Output.Length > 0)
        {
            (await Tool.BashAsync($"cp --sparse=always '{image}' '{image}.new' && mv '{image}.new' '{image}'")).EnsureSuccess();
        }

        await MountAsync();
    }

    /// <summary>A process that another test is starting holds our open files until its exec, so the pool may be busy.</summary>
    public async ValueTask DisposeAsync() => await Tool.RunAsync("umount", "--lazy", Directory);

    private async Task MountAsync()
    {
        (await Tool.RunAsync("mount", "-o", "loop", image, Directory)).EnsureSuccess();
        (await Tool.RunAsync("chmod", "700", Directory)).EnsureSuccess();
    }

    [LibraryImport("libc", EntryPoint = "open", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Open(string path, int flags);

    [LibraryImport("libc", EntryPoint = "ioctl")]
    private static partial int Control(int descriptor, nuint request, ref int argument);
}
