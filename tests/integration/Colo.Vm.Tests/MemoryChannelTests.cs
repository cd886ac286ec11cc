using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Linux;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>OpenSSL plays the sender here. MigrationTests show that the hello of a real QEMU passes.</summary>
public sealed class MemoryChannelTests
{
    private readonly List<string> commands = [];

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task The_port_stays_open_until_a_connection_proves_the_key()
    {
        using TempDirectory root = new(onTmpfs: true);
        VmDirectory directory = new(root.File("s"), "vm", token: 1);
        Directory.CreateDirectory(directory.Root);
        (Socket keeperSide, Socket qemuSide) = SocketPair.Create();
        using QmpClient monitor = new(keeperSide, (_, _) => { });
        _ = AnswerAsync(qemuSide);
        using MemoryChannel channel = new(directory);
        VmEndpoint endpoint = MemoryCopy.NewEndpoint("127.0.0.1", new());
        channel.Listen(endpoint);
        endpoint.MigrationPort.ShouldBeInRange(ListeningPorts.First, ListeningPorts.Last);

        using TcpClient scan = new(), silent = new();
        await scan.ConnectAsync(IPAddress.Loopback, endpoint.MigrationPort, Token);
        scan.Close();
        await silent.ConnectAsync(IPAddress.Loopback, endpoint.MigrationPort, Token);
        await using RunningTool stranger = Connect(MemoryCopy.NewEndpoint("", new()).Key);
        await UntilAsync(() => stranger.Process.HasExited || commands.Count > 0, "the client with another key is refused");
        commands.ShouldBeEmpty();

        await using RunningTool primary = Connect(endpoint.Key);
        await UntilAsync(() => commands.Count > 0, "QEMU has got a connection");
        commands.ShouldBe(["getfd", "migrate-incoming"]);

        RunningTool Connect(string key) => RunningTool.Start(
            "openssl", ["s_client", "-connect", $"127.0.0.1:{endpoint.MigrationPort}", "-tls1_3", "-psk", key, "-psk_identity", "qemu"]);

        Task UntilAsync(Func<bool> holds, string what) => Eventually.TrueAsync(
            async () =>
            {
                await channel.TryReceiveAsync(monitor, Token);
                return holds();
            },
            what);
    }

    private async Task AnswerAsync(Socket monitor)
    {
        await using NetworkStream stream = new(monitor, ownsSocket: true);
        using StreamReader reader = new(stream);
        await using StreamWriter writer = new(stream) { AutoFlush = true };
        while (await reader.ReadLineAsync(Token) is { } line)
        {
            JsonNode request = JsonNode.Parse(line)!;
            commands.Add((string)request["execute"]!);
            await writer.WriteLineAsync($$$"""{"id": {{{request["id"]}}}, "return": {}}""");
        }
    }
}
