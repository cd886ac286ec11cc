using Colo.Blocks;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;

namespace Colo.Fuse;

/// <summary>
/// Shows a disk as a file to child processes of any user. It has no keeper, so its users get errors when this process ends. This process
/// must not open it.
/// </summary>
public sealed class ServedFile : IAsyncDisposable
{
    private readonly FuseChannel channel;
    private readonly FuseMount mount;
    private readonly RequestMemory memory = RequestMemory.Create();
    private readonly FuseServer server;

    private ServedFile(FuseChannel channel, FuseMount mount, IBlockDevice disk, ILogger log)
    {
        // Programs that resolve the path look for this name in their own root, so it must not exist there.
        string name = $"colo-{Guid.NewGuid():N}";
        (this.channel, this.mount, Path) = (channel, mount, $"{mount.ProcPath}/{name}");
        server = new(name, disk, [channel], memory, isNew: true, log);
        server.Start();
    }

    /// <summary>Only root can follow it.</summary>
    public string Path { get; }

    /// <param name="disk">Not owned. It is never flushed.</param>
    /// <exception cref="IOException">The kernel has no FUSE, or this process lacks CAP_SYS_ADMIN.</exception>
    public static ServedFile Create(IBlockDevice disk, ILogger log)
    {
        FuseChannel channel = FuseChannel.Open();
        try
        {
            return new(channel, FuseMount.Create(channel, "colo", RequestMemory.MaxTransferBytes, allowsOthers: true), disk, log);
        }
        catch
        {
            channel.Descriptor.Dispose();
            throw;
        }
    }

    /// <summary>Waits until the children have closed the file.</summary>
    public async ValueTask DisposeAsync()
    {
        mount.Dispose();
        await server.Ended;
        memory.Dispose();
        channel.Descriptor.Dispose();
    }
}
