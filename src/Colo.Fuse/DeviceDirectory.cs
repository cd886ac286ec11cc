using System.Collections.Concurrent;
using Colo.Blocks;
using Colo.Linux;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;

namespace Colo.Fuse;

/// <summary>
/// Exposes disks as block devices of the node. Each has a link in a directory. A device outlives the process: its users wait until the
/// next process attaches the same disk under the same name.
/// </summary>
/// <remarks>Calls for one name must not overlap. No other process may use the directory at the same time.</remarks>
public sealed class DeviceDirectory
{
    /// <summary>
    /// Limit of dirty pages per device. The kernel can free that memory only through this process, so without a limit a node that is
    /// short of memory stalls for half a minute.
    /// </summary>
    public const int DefaultMaxDirtyBytes = 32 << 20;

    /// <summary>Prefix of a link that was not published yet. No volume has such a name.</summary>
    private const string Unpublished = ".";

    private readonly string path;
    private readonly KeeperClient keeper;
    private readonly ILogger log;
    private readonly ConcurrentDictionary<string, (ServedDevice Device, Task Closed)> served = new(StringComparer.Ordinal);

    private DeviceDirectory(string path, KeeperClient keeper, ILogger log) => (this.path, this.keeper, this.log) = (path, keeper, log);

    /// <summary>Creates the directory. Waits until the previous process that used the same keeper has exited.</summary>
    /// <param name="keeperSocket">The socket of colo-keeper, which may start later.</param>
    public static async Task<DeviceDirectory> OpenAsync(string path, string keeperSocket, ILogger log)
    {
        PrivateDirectory.Create(path);
        return new(path, await KeeperClient.ConnectAsync(keeperSocket, log), log);
    }

    /// <summary>Creates the block device, or resumes that of a former process. Does not take ownership of the disk.</summary>
    /// <exception cref="IOException">FUSE or loop devices are unavailable, or a detached device of this name is still in use.</exception>
    public Task<string> AttachAsync(string name, IBlockDevice disk, long maxDirtyBytes = DefaultMaxDirtyBytes) =>
        FileThread.RunAsync(() => served.ContainsKey(name)
            ? throw new IOException($"device {name} is still in use")
            : Publish(name, Resume(name, disk) ?? Create(name, disk, maxDirtyBytes)));

    /// <summary>Serves the device that a former process made. Never makes a new one.</summary>
    /// <returns>False if the device is lost. Its loop device stays attached until <see cref="DetachAsync"/>, so that no other disk gets its
    /// number while programs may still open it.</returns>
    public Task<bool> TryResumeAsync(string name, IBlockDevice disk) => FileThread.RunAsync(() =>
    {
        if (Resume(name, disk) is not { } device)
        {
            return false;
        }

        Publish(name, device);
        return true;
    });

    /// <summary>The names of all devices, including those of former processes.</summary>
    public IReadOnlyList<string> Names() =>
        [.. Directory.EnumerateFileSystemEntries(path).Select(link => Path.GetFileName(link).TrimStart('.')).Union(keeper.Names())];

    /// <summary>The loop device of this name, even if it is lost.</summary>
    public LoopDevice? Find(string name) =>
        served.TryGetValue(name, out (ServedDevice Device, Task Closed) entry) && IsOurs(entry.Device.Loop, name)
            ? entry.Device.Loop
            : Follow(LinkOf(name), name) ?? Follow(LinkOf(Unpublished + name), name);

    /// <summary>False for a lost device, and for one whose FUSE connection was aborted.</summary>
    public bool IsServed(string name) => served.ContainsKey(name);

    /// <summary>The number of writes, discards and flushes of this device that have failed in this process.</summary>
    public long FailedWrites(string name) =>
        served.TryGetValue(name, out (ServedDevice Device, Task Closed) entry) ? entry.Device.Server.FailedWrites : 0;

    /// <summary>Gives up a device of a former process. Its users get I/O errors. It keeps its number until it is detached.</summary>
    public void Abandon(string name) => keeper.Release(name);

    /// <summary>Removes the link, and the device as soon as no program uses it any more.</summary>
    /// <param name="detachElsewhere">Detaches the loop device in a process that the next server does not wait for. Without it, this
    /// process opens and closes the device, and never ends if it is killed while the kernel flushes the device.</param>
    /// <param name="token">Ends only the wait for the programs that use the device.</param>
    /// <returns>Completes when the device is gone.</returns>
    public async Task DetachAsync(string name, Func<LoopDevice, Task>? detachElsewhere = null, CancellationToken token = default)
    {
        if (served.TryGetValue(name, out (ServedDevice Device, Task Closed) entry))
        {
            File.Delete(LinkOf(name));

            // An administrator may have detached the loop device, and another program may be using it now.
            LoopDevice loop = entry.Device.Loop;
            if (IsOurs(loop, name))
            {
                loop.UnlimitDirtyPages();
                await (detachElsewhere?.Invoke(loop) ?? FileThread.RunAsync(loop.Detach));
            }

            await entry.Closed.WaitAsync(token);
        }
        else
        {
            // The device of the previous process was not resumed. Its users get I/O errors when the last descriptor is closed.
            keeper.Release(name);
            await FileThread.RunAsync(() => DetachLost(name));
        }
    }

    /// <summary>
    /// Call this before the process ends in an orderly way. From now on, requests do not reach the disk but wait for the next process.
    /// </summary>
    /// <returns>Completes when the disk has executed the requests that reached it.</returns>
    public Task SuspendAsync(string name) =>
        served.TryGetValue(name, out (ServedDevice Device, Task Closed) entry) ? entry.Device.Server.SuspendAsync() : Task.CompletedTask;

    /// <summary>Call this before <see cref="SuspendAsync"/>. If the keeper is restarting, it waits some seconds for the next one.</summary>
    public Task HandOverAsync() => keeper.HandOverAsync();

    /// <summary>The limit of that wait. It is enough to replace the keeper's pod.</summary>
    public static TimeSpan HandOverTimeout { get; } = TimeSpan.FromSeconds(15);

    private string Publish(string name, ServedDevice device)
    {
        served[name] = (device, CloseAfterLastUseAsync(name, device));
        File.Move(LinkOf(Unpublished + name), LinkOf(name), overwrite: true);
        return LinkOf(name);
    }

    private ServedDevice? Resume(string name, IBlockDevice disk)
    {
        if (keeper.Find(name) is not { } former)
        {
            return null;
        }

        ServedDevice device;
        try
        {
            device = ServedDevice.Open(former, disk, log);
        }
        catch (Exception e) when (e is InvalidDataException or IOException)
        {
            // Its users would otherwise wait for ever.
            keeper.Release(name);
            throw;
        }

        if (!IsOurs(device.Loop, name))
        {
            // It was detached while no process served it.
            device.Dispose();
            keeper.Release(name);
            return null;
        }

        device.Server.Start();
        Announce(name, device.Loop);
        log.Resumed(name, device.Loop.Path);
        return device;
    }

    private ServedDevice Create(string name, IBlockDevice disk, long maxDirtyBytes)
    {
        DetachLost(name);
        ServedDevice device = ServedDevice.Create(name, disk, maxDirtyBytes, loop => Announce(name, loop), log);
        keeper.Hold(device.Descriptors);
        log.Attached(name, device.Loop.Path);
        if (!device.Loop.HasShortQueue)
        {
            log.LongQueue(name, device.Loop.Path);
        }

        return device;
    }

    /// <summary>Writes the link before the file is attached, so that the next process finds the loop device after a kill.</summary>
    private void Announce(string name, LoopDevice loop)
    {
        string link = LinkOf(Unpublished + name);
        File.Delete(link);
        File.CreateSymbolicLink(link, loop.Path);
    }

    /// <summary>Without its process and its keeper, a loop device only gives I/O errors.</summary>
    private void DetachLost(string name)
    {
        foreach (string link in new[] { LinkOf(name), LinkOf(Unpublished + name) })
        {
            if (Follow(link, name) is { } loop)
            {
                log.Lost(name, loop.Path);
                loop.Detach();
                loop.RestoreQueue();
            }

            File.Delete(link);
        }
    }

    private static LoopDevice? Follow(string link, string name) =>
        LoopDevice.FromPath(new FileInfo(link).LinkTarget) is { } loop && IsOurs(loop, name) ? loop : null;

    private static bool IsOurs(LoopDevice loop, string name) => loop.BackingFile == "/" + name;

    private async Task CloseAfterLastUseAsync(string name, ServedDevice device)
    {
        await device.Server.Ended;

        // An administrator may have detached the loop device. Remove the link before the device is reused.
        // After an abort of the FUSE connection it is still attached, and its link is needed to detach it.
        if (!IsOurs(device.Loop, name))
        {
            File.Delete(LinkOf(name));
        }

        keeper.Release(name);
        device.Dispose();
        await FileThread.RunAsync(device.Loop.RestoreQueue);
        served.TryRemove(name, out _);
    }

    private string LinkOf(string name) => Path.Combine(path, name);
}
