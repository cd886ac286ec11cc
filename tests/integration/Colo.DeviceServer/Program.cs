using Colo.Blocks;
using Colo.DeviceServer;
using Colo.Fuse;
using Colo.Linux;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

// colo-device-server DIRECTORY KEEPER FILE [stuck]: serves a raw file as the block device DIRECTORY/disk, until a line comes from the
// standard input, or it is killed. If it is stuck, no write ends.
// colo-device-server silent: opens a file that it serves itself, and never answers.
if (args is ["silent"])
{
    SilentServer.OpenOwnFile();
}

DeviceDirectory devices = await DeviceDirectory.OpenAsync(args[0], args[1], NullLogger.Instance);

// With O_DIRECT the disk answers later and from other threads, so that many requests are under way when the process is killed.
IBlockDevice disk = args is [_, _, var file]
    ? RawFile.Open(file, new RawFileOptions { DirectIo = true })
    : new MemoryDisk(new FileInfo(args[2]).Length) { Gate = (request, _) => request == "write" ? NeverAsync() : Task.CompletedTask };
Console.WriteLine("serves " + await devices.AttachAsync("disk", disk));
if (await Console.In.ReadLineAsync() is null)
{
    await Task.Delay(Timeout.Infinite);
}

await devices.SuspendAsync("disk");
await disk.DisposeAsync();

static Task NeverAsync()
{
    Console.WriteLine("is asked to write");
    return Task.Delay(Timeout.Infinite);
}
