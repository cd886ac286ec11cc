using System.Net.Sockets;
using System.Text.Json;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>Sends requests to the control loop, and throws its refusals as <see cref="CommandException"/>.</summary>
public sealed class ControlClient(LocalLayout layout)
{
    private static readonly TimeSpan Retry = TimeSpan.FromMilliseconds(100);

    /// <returns>Null if no control loop answers.</returns>
    public async Task<ControlReply?> TrySendAsync(ControlRequest request, CancellationToken token)
    {
        using Socket? socket = await TryConnectAsync(token);
        return socket is null ? null : await TryExchangeAsync(socket, request, token);
    }

    /// <summary>Waits for a control loop that is starting. A request that may have changed something is never sent twice.</summary>
    public async Task<ControlReply> SendAsync(ControlRequest request, CancellationToken token)
    {
        for (; ; await Task.Delay(Retry, token))
        {
            using Socket? socket = await TryConnectAsync(token);
            if (socket is not null && await TryExchangeAsync(socket, request, token) is { } reply)
            {
                return reply;
            }

            if (socket is not null && !request.OnlyReads)
            {
                throw new CommandException(ExitCode.NotRunning, "the control loop has ended before it answered. See the status");
            }

            if (!await RunsAsync(token))
            {
                throw new CommandException(
                    ExitCode.NotRunning, $"no control loop runs for {layout.Root}. Start one with `coloctl local up`");
            }
        }
    }

    private static async Task<ControlReply?> TryExchangeAsync(Socket socket, ControlRequest request, CancellationToken token)
    {
        request = request with { Version = ControlProtocol.Version, SentAt = request.SentAt ?? TimeProvider.System.GetUtcNow() };
        try
        {
            using NetworkStream stream = new(socket, ownsSocket: false);
            using StreamReader reader = new(stream);
            using StreamWriter writer = new(stream) { AutoFlush = true };
            await writer.WriteLineAsync(JsonSerializer.Serialize(request, ControlProtocol.Line).AsMemory(), token);
            return await reader.ReadLineAsync(token) is not { } line ? null : ControlProtocol.TryParse<ControlReply>(line) switch
            {
                not { Version: ControlProtocol.Version } => throw new CommandException(ExitCode.NotRunning, ControlProtocol.OtherVersion),
                { Code: ExitCode.Ok } reply => reply,
                var refusal => throw new CommandException(refusal.Code, refusal.Message),
            };
        }
        catch (IOException)
        {
            return null;
        }
    }

    private async Task<Socket?> TryConnectAsync(CancellationToken token)
    {
        try
        {
            return await StreamSocket.ConnectAsync(new UnixDomainSocketEndPoint(layout.ControlSocket), token);
        }
        catch (SocketException)
        {
            return null;
        }
    }

    private async Task<bool> RunsAsync(CancellationToken token)
    {
        BackgroundProcess loop = layout.ControlLoop();

        // An `up` may be replacing it.
        using IDisposable? held = loop.Pid is null && File.Exists(layout.State) ? await InstallationLock.TakeAsync(layout, token) : null;
        return loop.Pid is not null;
    }
}
