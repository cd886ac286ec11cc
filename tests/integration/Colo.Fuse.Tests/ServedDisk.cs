using System.Globalization;
using Colo.Linux.Devices;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Fuse.Tests;

/// <summary>A keeper, and a process that serves a disk as a block device, which can be killed and followed by another one.</summary>
internal sealed class ServedDisk(string directory) : IAsyncDisposable
{
    private RunningTool? keeper;
    private RunningTool? server;

    public string Image { get; } = Path.Combine(directory, "disk.raw");

    /// <summary>The link to the loop device.</summary>
    public string Device { get; } = Path.Combine(directory, "devices", "disk");

    public string KeeperSocket { get; } = Path.Combine(directory, "keeper", "socket");

    public LoopDevice Loop => new(int.Parse(new FileInfo(Device).LinkTarget!["/dev/loop".Length..], CultureInfo.InvariantCulture));

    public static async Task<ServedDisk> StartAsync(string directory, long lengthBytes, params string[] options)
    {
        ServedDisk disk = new(directory);
        await disk.StartKeeperAsync();
        await using (FileStream image = File.Create(disk.Image))
        {
            image.SetLength(lengthBytes);
        }

        disk.server = disk.StartServer(options);
        await ServesAsync(disk.server);
        return disk;
    }

    public async Task StartKeeperAsync(params string[] arguments)
    {
        keeper = RunningTool.Start(Built.Program("Colo.Keeper", "colo-keeper"), [KeeperSocket, .. arguments]);
        await SaysAsync(keeper, "listens on");
    }

    public async Task KillKeeperAsync() => await keeper!.DisposeAsync();

    public Task SignalKeeperAsync(string signal) => Tool.SignalAsync($"{keeper!.Pid}", signal);

    public async Task KillServerAsync() => await server!.DisposeAsync();

    /// <summary>Returns when the next process serves the disk.</summary>
    public async Task StartNextServerAsync()
    {
        server = StartServer();
        await ServesAsync(server);
    }

    /// <summary>The next process already waits at the keeper when this one is killed, or ends in an orderly way.</summary>
    public async Task ReplaceServerAsync(bool kill = true)
    {
        RunningTool former = server!;
        server = StartServer();
        if (!kill)
        {
            await former.Process.StandardInput.WriteLineAsync();
            (await former.WaitAsync()).EnsureSuccess();
        }

        await former.DisposeAsync();
        await ServesAsync(server);
    }

    public Task KeeperSaysAsync(string text) => SaysAsync(keeper!, text);

    public Task ServerSaysAsync(string text) => SaysAsync(server!, text);

    /// <summary>Writes that the device has completed since it exists.</summary>
    public long CompletedWrites()
    {
        const int WritesColumn = 4;
        string[] columns = File.ReadAllText($"/sys/block/loop{Loop.Number}/stat").Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return long.Parse(columns[WritesColumn], CultureInfo.InvariantCulture);
    }

    /// <summary>The kernel ends what still waits for the disk when both processes are dead. Then its loop device can be detached.</summary>
    public async ValueTask DisposeAsync()
    {
        await KillServerAsync();
        await KillKeeperAsync();
        if (File.Exists(Device))
        {
            Loop.Detach();
            Loop.RestoreQueue();
        }
    }

    private RunningTool StartServer(params string[] options) => RunningTool.Start(
        Path.Combine(AppContext.BaseDirectory, "colo-device-server"), [Path.GetDirectoryName(Device)!, KeeperSocket, Image, .. options]);

    private static Task ServesAsync(RunningTool server) => SaysAsync(server, "serves");

    private static Task SaysAsync(RunningTool program, string text) => Eventually.TrueAsync(
        () => program.Output.Contains(text, StringComparison.Ordinal) || program.Error.Contains(text, StringComparison.Ordinal)
            || (program.Process.HasExited ? throw new InvalidOperationException($"it ended: {program.Error}") : false),
        $"a process says '{text}'");
}
