using System.Buffers.Binary;
using System.Globalization;

namespace Colo.Testing.Disks;

/// <summary>
/// A pool at ROOT/pool that can fail, hang or fill up. It is a FUSE pass-through to a small tmpfs. Unlike a real bad disk, it never loses a
/// completed write. Without root it is a plain directory and cannot fail.
/// </summary>
public sealed class FaultyDisk : IAsyncDisposable
{
    /// <summary>For a volume of 16 MiB, its buffers and a former copy.</summary>
    private const int SizeMebibytes = 192;
    private static readonly TimeSpan Stall = TimeSpan.FromMilliseconds(150);
    private static readonly TimeSpan Flow = TimeSpan.FromMilliseconds(50);

    private readonly string root;
    private readonly DiskFaults faults = new();
    private FuseMount? mount;
    private bool isTmpfsMounted;
    private int failing;
    private int hanging;

    private FaultyDisk(string root) => this.root = root;

    /// <summary>The path that the agent uses.</summary>
    public string Directory => Path.Combine(root, "pool");

    /// <summary>The path to the same files that bypasses the faults.</summary>
    public string Below => mount is null ? Directory : Path.Combine(root, "below");

    /// <summary>Set if the file system itself crashed. That is a bug of the test, not of the product.</summary>
    public string? Crash => mount?.Crash;

    public bool IsHanging => faults.IsHanging;

    private string Ballast => Path.Combine(Below, "ballast");

    /// <param name="root">The node's directory.</param>
    /// <param name="run">Becomes the source of the mounts, so that a later run can identify them.</param>
    /// <param name="canFail">If false, the disk is a plain directory.</param>
    /// <param name="cachesWrites">The kernel caches writes until they are synced.</param>
    public static async Task<FaultyDisk> CreateAsync(string root, string run, bool canFail, bool cachesWrites = false)
    {
        FaultyDisk disk = new(root);
        System.IO.Directory.CreateDirectory(disk.Directory);
        if (canFail)
        {
            try
            {
                await disk.MountAsync(run, cachesWrites);
            }
            catch
            {
                await disk.DisposeAsync();
                throw;
            }
        }

        return disk;
    }

    /// <summary>Uses up all free space.</summary>
    public async Task<Func<Task>> FillAsync()
    {
        // If two such faults overlap, the second finds no space left to take.
        string ballast = Ballast + Guid.NewGuid().ToString("N");
        await Tool.BashAsync($"cat /dev/zero >'{ballast}' 2>/dev/null || true");
        return () =>
        {
            // Truncate first. The kernel may still reference the deleted file, which would keep its space.
            new FileStream(ballast, FileMode.Truncate).Dispose();
            File.Delete(ballast);
            return Task.CompletedTask;
        };
    }

    /// <summary>Every request that reaches the disk is answered EIO.</summary>
    public Task<Func<Task>> FailAsync()
    {
        faults.Fails = Interlocked.Increment(ref failing) > 0;
        return Task.FromResult<Func<Task>>(() =>
        {
            faults.Fails = Interlocked.Decrement(ref failing) > 0;
            return Task.CompletedTask;
        });
    }

    /// <summary>Writes are answered EROFS, also on open files.</summary>
    public void TurnReadOnly() => faults.IsReadOnly = true;

    /// <summary>Only flushes are answered EIO.</summary>
    public Task<Func<Task>> FailFlushesAsync()
    {
        faults.FailsFlushes = true;
        return Task.FromResult<Func<Task>>(() =>
        {
            faults.FailsFlushes = false;
            return Task.CompletedTask;
        });
    }

    /// <summary>Only flushes of files are answered EIO. Those of directories succeed.</summary>
    public Task<Func<Task>> FailFileFlushesAsync()
    {
        faults.FailsFileFlushes = true;
        return Task.FromResult<Func<Task>>(() =>
        {
            faults.FailsFileFlushes = false;
            return Task.CompletedTask;
        });
    }

    /// <summary>The file has bad blocks: its reads and writes fail. A new file of the same name works.</summary>
    /// <returns>An action that ends the fault.</returns>
    public Action BreakFile(string path)
    {
        ulong inode = InodeAt(path);
        return FailFiles((opcode, other) => opcode != FuseOpcode.Fsync && InodeOf(other) == inode);
    }

    /// <summary>The file has a block that can be read but not written. A new file of the same name works.</summary>
    public Action FailFlushesOfFile(string path)
    {
        ulong inode = InodeAt(path);
        return FailFiles((opcode, other) => opcode == FuseOpcode.Fsync && InodeOf(other) == inode);
    }

    /// <summary>Like <see cref="BreakFile"/>, for all present and future files whose name starts with the prefix.</summary>
    public Action BreakFilesNamed(string prefix) => FailFiles((opcode, file) => opcode != FuseOpcode.Fsync && IsNamed(file, prefix));

    /// <summary>Fails the flushes of files whose name starts with the prefix, whenever the condition holds.</summary>
    public Action FailFlushesOf(string prefix, Func<bool> condition) =>
        FailFiles((opcode, file) => opcode == FuseOpcode.Fsync && IsNamed(file, prefix) && condition());

    /// <summary>Fails one write to a file whose name starts with the prefix.</summary>
    public void FailNextWriteOf(string prefix)
    {
        int writes = 0;
        FailFiles((opcode, file) => opcode == FuseOpcode.Write && IsNamed(file, prefix) && Interlocked.Increment(ref writes) == 1);
    }

    /// <summary>No request is answered.</summary>
    public Task<Func<Task>> HangAsync()
    {
        Hang();
        return Task.FromResult<Func<Task>>(() =>
        {
            GoOn();
            return Task.CompletedTask;
        });
    }

    /// <summary>Begins to hang at the first access to a file whose name starts with the prefix. <see cref="Heal"/> ends that.</summary>
    public void HangAtFileNamed(string prefix) => faults.HangAt(file => IsNamed(file, prefix));

    /// <summary>Serves one request for such a file after each pause, until the started task has ended.</summary>
    public async Task ThrottleAsync(string prefix, TimeSpan pause, Func<Task> start)
    {
        HangAtFileNamed(prefix);
        for (Task load = start(); await Task.WhenAny(load, Task.Delay(pause)) != load; HangAtFileNamed(prefix))
        {
            faults.GoOn();
        }

        faults.GoOn();
    }

    /// <summary>Requests wait for most of the time.</summary>
    public Task<Func<Task>> SlowAsync()
    {
        CancellationTokenSource end = new();
        Task stalling = Task.Run(async () =>
        {
            while (!end.IsCancellationRequested)
            {
                Hang();
                await Task.Delay(Stall);
                GoOn();
                await Task.Delay(Flow);
            }
        });
        return Task.FromResult<Func<Task>>(async () =>
        {
            await end.CancelAsync();
            await stalling;
            end.Dispose();
        });
    }

    /// <summary>Ends all errors and hangs.</summary>
    public void Heal()
    {
        (faults.Fails, faults.FailsFlushes, faults.FailsFileFlushes, faults.FailsFile) = (false, false, false, null);
        faults.IsReadOnly = false;
        faults.GoOn();
    }

    /// <summary>Mounts the same files under another name of the file system, such as fuse.sshfs.</summary>
    public async Task RemountAsync(string run, string type)
    {
        await mount!.DisposeAsync();
        mount = FuseMount.Create(run, Directory, Below, faults, cachesWrites: false, type);
    }

    public async ValueTask DisposeAsync()
    {
        Heal();
        if (mount is not null)
        {
            await mount.DisposeAsync();
        }

        if (isTmpfsMounted)
        {
            await Tool.RunAsync("umount", "--lazy", Path.Combine(root, "below"));
        }

        faults.Dispose();
    }

    private Action FailFiles(Func<FuseOpcode, int, bool> fails)
    {
        faults.FailsFile = fails;
        return () => faults.FailsFile = null;
    }

    private ulong InodeAt(string path)
    {
        int file = Posix.Open(Path.Combine(Below, Path.GetRelativePath(Directory, path)), Posix.O_PATH);
        ulong inode = InodeOf(file) ?? throw new FileNotFoundException(path);
        _ = Posix.Close(file);
        return inode;
    }

    private static bool IsNamed(int descriptor, string prefix) =>
        Path.GetFileName(new FileInfo(FuseNodes.PathOf(descriptor)).LinkTarget)?.StartsWith(prefix, StringComparison.Ordinal) == true;

    private static ulong? InodeOf(int descriptor)
    {
        Span<byte> statx = stackalloc byte[Posix.StatxBytes];
        return Posix.Stat(descriptor, statx) < 0 ? null : BinaryPrimitives.ReadUInt64LittleEndian(statx[32..]);
    }

    private void Hang()
    {
        lock (faults)
        {
            hanging++;
            faults.Hang();
        }
    }

    private void GoOn()
    {
        lock (faults)
        {
            if (--hanging == 0)
            {
                faults.GoOn();
            }
        }
    }

    private async Task MountAsync(string run, bool cachesWrites)
    {
        string below = Path.Combine(root, "below");
        System.IO.Directory.CreateDirectory(below);
        string size = string.Create(CultureInfo.InvariantCulture, $"size={SizeMebibytes}m");
        (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", size, run, below)).EnsureSuccess();
        isTmpfsMounted = true;
        mount = FuseMount.Create(run, Directory, below, faults, cachesWrites);
    }
}
