using Colo.Blocks;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;
using Microsoft.Win32.SafeHandles;

namespace Colo.Fuse;

internal sealed class ServedDevice : IDisposable
{
    /// <summary>Another process may take a free loop device first.</summary>
    private const int AttachAttempts = 16;

    /// <summary>Common disks have sectors of 512 or 4096 bytes.</summary>
    private const int SectorBytes = 512;

    /// <summary>Threads that attach at the same time would all find the same free device, and use up their attempts.</summary>
    private static readonly Lock Attaching = new();

    private readonly RequestMemory memory;

    private ServedDevice(string name, IBlockDevice disk, RequestMemory memory, IReadOnlyList<FuseChannel> channels, bool isNew, ILogger log)
    {
        this.memory = memory;
        Loop = memory.Loop;
        Descriptors = new(name, [memory.File, .. channels.Select(c => c.Descriptor)]);
        Server = new FuseServer(name, disk, channels, memory, isNew, log);
    }

    public FuseServer Server { get; }

    public NamedDescriptors Descriptors { get; }

    public LoopDevice Loop { get; private set; }

    /// <param name="disk">Not owned.</param>
    /// <param name="announce">Called before the file is attached to the loop device.</param>
    public static ServedDevice Create(string name, IBlockDevice disk, long maxDirtyBytes, Action<LoopDevice> announce, ILogger log)
    {
        FuseChannel channel = FuseChannel.Open();
        FuseMount mount = FuseMount.Create(channel, "colo", RequestMemory.MaxTransferBytes);

        // One reader keeps the requests in order and in batches.
        ServedDevice device = new(name, disk, RequestMemory.Create(), [channel], isNew: true, log);
        device.Server.Start();
        try
        {
            using (mount)
            {
                FuseClientThread.Run(channel, () =>
                {
                    // From then on the loop device keeps the file system alive.
                    using SafeFileHandle file = mount.OpenFile(name);
                    device.Loop = AttachLoop(file, Math.Max(disk.Capabilities.MinimumBlockBytes, SectorBytes), maxDirtyBytes, announce);
                    device.memory.Loop = device.Loop;
                });
            }
        }
        catch
        {
            device.Server.Ended.Wait();
            device.Dispose();
            throw;
        }

        device.Server.NoteAttached();
        return device;
    }

    /// <summary>Takes over the device of a former process. The caller starts its server.</summary>
    /// <remarks>A device that an early release has created has two channels.</remarks>
    /// <exception cref="InvalidDataException">A newer version served it.</exception>
    public static ServedDevice Open(NamedDescriptors former, IBlockDevice disk, ILogger log) =>
        new(former.Name, disk, new RequestMemory(former.Descriptors[0]), [.. former.Descriptors.Skip(1).Select(d => new FuseChannel(d))],
            isNew: false, log);

    public void Dispose()
    {
        memory.Dispose();
        Descriptors.Dispose();
    }

    private static LoopDevice AttachLoop(SafeFileHandle file, int blockBytes, long maxDirtyBytes, Action<LoopDevice> announce)
    {
        using Lock.Scope turn = Attaching.EnterScope();
        for (int attempt = 0; attempt < AttachAttempts; attempt++)
        {
            LoopDevice loop = LoopDevice.FindFree(skip: attempt);
            announce(loop);
            if (loop.TryAttach(file, blockBytes, maxDirtyBytes))
            {
                return loop;
            }
        }

        throw new IOException($"other processes took {AttachAttempts} free loop devices first");
    }
}
