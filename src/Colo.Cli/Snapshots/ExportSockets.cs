using System.CommandLine;
using System.Net.Sockets;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.VmAccess;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

/// <param name="Connect">Returns a connection to an NBD server whose default export is the disk.</param>
internal sealed record ExportedDisk(string Name, Func<Task<Stream>> Connect)
{
    /// <summary>Returns the status of its snapshot, or null.</summary>
    public Func<Task<SnapshotStatus?>>? ReadStatus { get; init; }
}

/// <summary>Offers disks on unix sockets that only the user can open.</summary>
internal static class ExportSockets
{
    public const string Description = "Offer it read-only over NBD on this machine, to read single files. Ctrl-C ends";

    private static readonly TimeSpan StatusInterval = TimeSpan.FromSeconds(2);

    public static readonly Option<string?> Directory = new("--socket-directory")
    {
        Description = "Create the socket NAME.sock of each disk here (default: a temporary directory)",
        HelpName = "DIR",
    };

    public static async Task RunAsync(ParseResult parsed, IReadOnlyList<ExportedDisk> disks, CancellationToken token)
    {
        // Report missing rights here. An NBD client would only show a closed connection.
        foreach (ExportedDisk disk in disks)
        {
            await (await disk.Connect()).DisposeAsync();
        }

        DirectoryInfo? temporary = parsed.GetValue(Directory) is null ? System.IO.Directory.CreateTempSubdirectory("colo-") : null;
        string folder = temporary?.FullName ?? parsed.GetValue(Directory)!;
        string[] paths = [.. disks.Select(disk => Path.GetFullPath(Path.Combine(folder, disk.Name + ".sock")))];
        List<Socket> listeners = [];
        try
        {
            listeners.AddRange(paths.Select(Listen));
            foreach ((ExportedDisk disk, string path) in disks.Zip(paths))
            {
                string escaped = string.Join('/', path.Split('/').Select(Uri.EscapeDataString));
                Console.WriteLine($"{disk.Name} is at nbd+unix:///?socket={escaped}");
            }

            await Console.Error.WriteLineAsync("The export is read-only. Ctrl-C ends it.");
            Task serving = Task.WhenAll(disks.Zip(listeners, (disk, each) => SessionProxy.AcceptAsync(each, disk.Connect, token)));
            await Task.WhenAll([serving, .. disks.Select(disk => ExplainLossAsync(disk, serving))]);
        }
        finally
        {
            // Closing a socket deletes its file.
            listeners.ForEach(listener => listener.Dispose());
            temporary?.Delete(recursive: true);
        }
    }

    /// <summary>An NBD client shows only EIO for a block that no copy can read. The snapshot's status names it soon afterwards.</summary>
    private static async Task ExplainLossAsync(ExportedDisk disk, Task serving)
    {
        for (string? shown = null; disk.ReadStatus is not null && !serving.IsCompleted;)
        {
            Task<SnapshotStatus?> read = disk.ReadStatus();
            await Task.WhenAny(read, serving);
            if (read.IsCompletedSuccessfully && await read is { } status && status.Message != shown
                && status.Conditions.Any(each => each is { Type: ConditionType.Ready, Reason: UnreadableBlocks.Reason }))
            {
                await Console.Error.WriteLineAsync(Printable.Of($"{disk.Name}: {shown = status.Message}", maxLength: 800));
            }

            await Task.WhenAny(Task.Delay(StatusInterval), serving);
        }
    }

    private static Socket Listen(string path)
    {
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            // No client can connect before Listen.
            socket.Bind(new UnixDomainSocketEndPoint(path));
            File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite);
            socket.Listen();
            return socket;
        }
        catch (Exception e) when (e is SocketException or ArgumentException or IOException)
        {
            socket.Dispose();
            string cause = e is ArgumentException ? $"the path of a socket has at most 107 bytes. Choose a shorter {Directory.Name}"
                : Path.Exists(path) ? "it exists already. If no export runs, remove it"
                : Path.Exists(Path.GetDirectoryName(path)) ? e.Message
                : "its directory does not exist";
            throw new CommandException(ExitCode.Failed, Printable.Of($"cannot create {path}: {cause}"));
        }
    }
}
