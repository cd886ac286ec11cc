using System.Net.Sockets;
using System.Text.Json;

namespace Colo.Cli.Local;

public sealed class ControlClient(LocalLayout layout)
{
    public async Task<ControlReply?> TrySendAsync(ControlRequest request, CancellationToken token)
    {
        request = request with { SentAt = request.SentAt ?? TimeProvider.System.GetUtcNow() };
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await socket.ConnectAsync(new UnixDomainSocketEndPoint(layout.ControlSocket), token);
        }
        catch (SocketException)
        {
            return null;
        }

        try
        {
            using NetworkStream stream = new(socket, ownsSocket: false);
            using StreamReader reader = new(stream);
            using StreamWriter writer = new(stream) { AutoFlush = true };
            await writer.WriteLineAsync(JsonSerializer.Serialize(request, ControlJson.Line).AsMemory(), token);
            string? line = await reader.ReadLineAsync(token);
            return line is null ? null : JsonSerializer.Deserialize<ControlReply>(line, ControlJson.Line);
        }
        catch (IOException)
        {
            return null;
        }
    }

    public async Task<ControlReply> SendAsync(ControlRequest request, CancellationToken token) =>
        await TrySendAsync(request, token)
        ?? throw new CommandException(
            ExitCode.NotRunning, $"no control loop runs for {layout.Root}. Start one with `coloctl local up -f volume.yaml`");
}
