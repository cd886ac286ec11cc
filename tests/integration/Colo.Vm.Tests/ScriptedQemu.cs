using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Testing;
using Colo.VmKeeper;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Vm.Tests;

/// <summary>Plays QEMU's monitor for a real keeper.</summary>
internal static class ScriptedQemu
{
    private const string Machine = """{"memory": "1Gi", "disks": [{"name": "root", "volume": "v", "uid": "u1"}]}""";

    /// <summary>Orders the keeper to run its VM, and returns the report of its failure.</summary>
    /// <param name="answer">Gets each command. Returns the members of the reply, and an event that precedes the reply, or null.</param>
    /// <param name="agent">Serves the socket of the VM's disk.</param>
    /// <param name="checkpoints">The content of QEMU's <see cref="CheckpointLog"/>.</param>
    public static async Task<VmReport> RunUntilFailedAsync(
        KeeperState state, Func<string, (string Reply, string? Event)> answer, INbdExportProvider? agent = null, string checkpoints = "")
    {
        using TempDirectory root = new(onTmpfs: true);
        KeeperOptions options = new() { SocketDirectory = root.File("s"), VmUid = "vm", Token = 1, Machine = Machine };
        VmDirectory directory = new(options.SocketDirectory, options.VmUid, options.Token);
        Directory.CreateDirectory(directory.Qemu);
        await File.WriteAllTextAsync(directory.KeeperState, VolumeDocument.ToJson(state));
        await File.WriteAllTextAsync(Path.Combine(directory.Qemu, CheckpointLog.FileName), checkpoints);
        await using NbdServer disk = new(
            new() { Listeners = [new NbdListener.Unix(Path.Combine(directory.Root, VmDirectory.DiskSocketName(0)))] },
            agent ?? new NbdExportTable());
        await disk.StartAsync();
        using Socket monitor = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        monitor.Bind(new UnixDomainSocketEndPoint(Path.Combine(directory.Qemu, VmDirectory.MonitorSocketName)));
        monitor.Listen();
        Task qemu = AnswerAsync(monitor, answer);
        using CancellationTokenSource stop = new();
        Task keeper = Keeper.RunAsync(options, NullLogger.Instance, stop.Token);

        VmReport report = new();
        await Eventually.TrueAsync(
            async () => keeper.IsCompleted || (report = await RunVmAsync(directory)).State == VmState.Failed, "the instance has failed");

        await stop.CancelAsync();
        await Task.WhenAll(keeper, qemu);
        return report;
    }

    private static async Task<VmReport> RunVmAsync(VmDirectory directory)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(directory.KeeperSocket));
        await KeeperMessage.SendAsync(socket, new VmOrder { VmUid = "vm", Token = 1, Revision = 1, Goal = VmGoal.Run }, default);
        return await KeeperMessage.ReceiveAsync(socket, VmReport.Parser, default);
    }

    public static async Task AnswerAsync(Socket monitor, Func<string, (string Reply, string? Event)> answer)
    {
        await using NetworkStream stream = new(await monitor.AcceptAsync(), ownsSocket: true);
        using StreamReader reader = new(stream);
        await using StreamWriter writer = new(stream) { AutoFlush = true };
        while (await reader.ReadLineAsync() is { } line)
        {
            JsonNode request = JsonNode.Parse(line)!;
            (string reply, string? happened) = ((string)(request["execute"] ?? request["exec-oob"])!) switch
            {
                "query-cpus-fast" => (""" "return": [{"qom-path": "cpu"}] """, null),
                "query-kvm" => (""" "return": {"enabled": false} """, null),
                "qom-get" =>
                    ((string?)request["arguments"]!["property"] is "vendor" or "type" ? """ "return": "x" """ : """ "return": [] """, null),
                var command => answer(command),
            };
            await writer.WriteAsync(happened is null ? "" : happened + "\n");
            await writer.WriteLineAsync($$"""{"id": {{request["id"]}}, {{reply}}}""");
        }
    }
}
