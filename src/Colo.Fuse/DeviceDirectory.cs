using System.Collections.Concurrent;
using System.Globalization;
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
    public Task<string> AttachAsync(string name, IBlockDevice disk) => FileThread.RunAsync(() => Attach(name, disk));

    /// <summary>Removes the link, and the device as soon as no program uses it any more.</summary>
    /// <returns>Completes when the device is gone.</returns>
    public async Task DetachAsync(string name)
    {
        if (served.TryGetValue(name, out (ServedDevice Device, Task Closed) entry))
        {
            File.Delete(LinkOf(name));

            // An administrator may have detached the loop device, and another program may be using it now.
            if (IsOurs(entry.Device.Loop, name))
            {
                await FileThread.RunAsync(entry.Device.Loop.Detach);
            }

            await entry.Closed;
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

    private string Attach(string name, IBlockDevice disk)
    {
        if (served.ContainsKey(name))
        {
            throw new IOException($"device {name} is still in use");
        }

        ServedDevice device = Resume(name, disk) ?? Create(name, disk);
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

        ServedDevice device = ServedDevice.Open(former, disk, log);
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

    private ServedDevice Create(string name, IBlockDevice disk)
    {
        DetachLost(name);
        ServedDevice device = ServedDevice.Create(name, disk, loop => Announce(name, loop), log);
        keeper.Hold(device.Descriptors);
        log.Attached(name, device.Loop.Path);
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
            const string Prefix = "/dev/loop";
            if (new FileInfo(link).LinkTarget is { } target && target.StartsWith(Prefix, StringComparison.Ordinal)
                && int.TryParse(target.AsSpan(Prefix.Length), CultureInfo.InvariantCulture, out int number)
                    && IsOurs(new LoopDevice(number), name))
            {
                log.Lost(name, target);
                new LoopDevice(number).Detach();
            }

            File.Delete(link);
        }
    }

    private static bool IsOurs(LoopDevice loop, string name) => loop.BackingFile == "/" + name;

    private async Task CloseAfterLastUseAsync(string name, ServedDevice device)
    {
        await device.Server.Ended;

        // An administrator may have detached the loop device. Remove the link before the device is reused.
        File.Delete(LinkOf(name));
        keeper.Release(name);
        device.Dispose();
        served.TryRemove(name, out _);
    }

    private string LinkOf(string name) => Path.Combine(path, name);
}
