using System.Net.Sockets;
using System.Text.Json;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>Serves one request per connection. Only the owner can access the socket's directory.</summary>
public sealed class ControlServer(string socketPath, Func<ControlRequest, CancellationToken, Task<ControlReply>> answer)
{
    public async Task RunAsync(CancellationToken token)
    {
        File.Delete(socketPath);
        using Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(socketPath));
        listener.Listen(16);
        List<Task> served = [];
        try
        {
            while (!token.IsCancellationRequested)
            {
                Socket connection = await listener.AcceptAsync(token);
                served.RemoveAll(t => t.IsCompleted);
                served.Add(ServeAsync(connection, token));
            }
        }
        catch (OperationCanceledException)
        {
            // Normal shutdown.
        }

        await Task.WhenAll(served);
        File.Delete(socketPath);
    }

    private async Task<ControlReply> AnswerAsync(string line, CancellationToken token)
    {
        try
        {
            return ControlProtocol.TryParse<ControlRequest>(line) switch
            {
                not { Version: ControlProtocol.Version } => new(ExitCode.NotRunning, ControlProtocol.OtherVersion),
                { OnlyReads: false, SentAt: { } sent } when TimeProvider.System.GetUtcNow() - sent > VolumeIntent.RequestLifetime => new(
                    ExitCode.Failed, $"a request of {sent:u} expired before the control loop read it. Check the status, then repeat it"),
                var request => await answer(request, token),
            };
        }
        catch (Exception e) when (e is CommandException or IOException or JsonException)
        {
            return new((e as CommandException)?.Code ?? ExitCode.Failed, e.Message);
        }
    }

    private async Task ServeAsync(Socket connection, CancellationToken token)
    {
        try
        {
            using NetworkStream stream = new(connection, ownsSocket: true);
            using StreamReader reader = new(stream);
            using StreamWriter writer = new(stream);
            string? line = await reader.ReadLineAsync(token);
            if (line is null)
            {
                return;
            }

            ControlReply reply = await AnswerAsync(line, token) with { Version = ControlProtocol.Version };
            await writer.WriteLineAsync(JsonSerializer.Serialize(reply, ControlProtocol.Line).AsMemory(), token);
        }
        catch (Exception e) when (e is IOException or SocketException or OperationCanceledException)
        {
            // The client disconnected, or the loop is stopping. The status shows whether the request ran.
        }
    }
}
