using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Vm.Tests;

/// <summary>A guest may have taken control of its QEMU. This test plays QEMU's monitor for a real keeper.</summary>
public sealed class MalformedQmpTests
{
    private const string Machine = """{"memory": "1Gi", "disks": [{"name": "root", "volume": "v", "uid": "u1"}]}""";

    [Theory]
    [InlineData("query-version", """ "return": {"qemu": 11} """)]
    [InlineData("query-status", """ "return": {"status": 1} """)]
    [InlineData("query-status", """ "return": {"status": "\ud800"} """)]
    [InlineData("query-status", """ "return": [] """)]
    [InlineData("query-status", """ "error": "text" """)]
    [InlineData("query-block", """ "return": {} """)]
    [InlineData("query-block", """ "return": [null] """)]
    public async Task A_malformed_answer_fails_the_instance_and_not_the_keeper(string command, string answer)
    {
        using TempDirectory root = new(onTmpfs: true);
        KeeperOptions options = new() { SocketDirectory = root.File("s"), VmUid = "vm", Token = 1, Machine = Machine };
        VmDirectory directory = new(options.SocketDirectory, options.VmUid, options.Token);
        using CancellationTokenSource stop = new();
        Task keeper = Keeper.RunAsync(options, NullLogger.Instance, stop.Token);
        using Socket monitor = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        monitor.Bind(new UnixDomainSocketEndPoint(Path.Combine(directory.Qemu, VmDirectory.MonitorSocketName)));
        monitor.Listen();
        Task qemu = AnswerAsync(monitor, command, answer);

        VmReport report = new();
        await Eventually.TrueAsync(
            async () => keeper.IsCompleted || (report = await RunVmAsync(directory)).State == VmState.Failed, "the instance has failed");

        await stop.CancelAsync();
        await Task.WhenAll(keeper, qemu);
        report.Message.ShouldBe($"{command}: QEMU's answer is malformed");
    }

    private static async Task<VmReport> RunVmAsync(VmDirectory directory)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(directory.KeeperSocket));
        await KeeperMessage.SendAsync(socket, new VmOrder { VmUid = "vm", Token = 1, Revision = 1, Goal = VmGoal.Run }, default);
        return await KeeperMessage.ReceiveAsync(socket, VmReport.Parser, default);
    }

    /// <summary>The VM is paused by a disk error, so that the keeper also queries its disks.</summary>
    private static async Task AnswerAsync(Socket monitor, string command, string answer)
    {
        await using NetworkStream stream = new(await monitor.AcceptAsync(), ownsSocket: true);
        using StreamReader reader = new(stream);
        await using StreamWriter writer = new(stream) { AutoFlush = true };
        while (await reader.ReadLineAsync() is { } line)
        {
            JsonNode request = JsonNode.Parse(line)!;
            string body = (string?)request["execute"] == command ? answer : """ "return": {"status": "io-error"} """;
            await writer.WriteLineAsync($$"""{"id": {{request["id"]}}, {{body}}}""");
        }
    }
}
