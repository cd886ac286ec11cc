using System.Net.Sockets;
using System.Text.Json;

namespace Colo.Agent.Volumes;

/// <summary>
/// Takes checkpoints on a QEMU secondary with the QMP command xen-colo-do-checkpoint (qapi/migration.json). The user must have started that
/// QEMU's replication, and must provide a monitor without other clients. Each command uses a new connection: checkpoints are seconds apart,
/// and a restart of QEMU then needs no special handling.
/// </summary>
public sealed class QmpSecondary(string address, TimeSpan timeout)
{
    private const int MaxLineBytes = 1 << 20;

    public Task CheckpointAsync(CancellationToken token) => ExecuteAsync("""{"execute":"xen-colo-do-checkpoint"}""", token);

    private async Task ExecuteAsync(string command, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            using Socket socket = await ConnectAsync(limit.Token);
            await using NetworkStream stream = new(socket);
            using StreamReader reader = new(stream);
            await ReadAnswerAsync(reader, "QMP", limit.Token);
            foreach (string line in new[] { """{"execute":"qmp_capabilities"}""", command })
            {
                await stream.WriteAsync(System.Text.Encoding.UTF8.GetBytes(line + "\n"), limit.Token);
                await ReadAnswerAsync(reader, "return", limit.Token);
            }
        }
        catch (OperationCanceledException e) when (!token.IsCancellationRequested)
        {
            throw new IOException($"QMP at {address} did not answer within {timeout}", e);
        }
        catch (SocketException e)
        {
            throw new IOException($"QMP at {address}: {e.Message}", e);
        }
    }

    private async Task<Socket> ConnectAsync(CancellationToken token)
    {
        const string unix = "unix:";
        bool isUnix = address.StartsWith(unix, StringComparison.Ordinal);
        Socket socket = isUnix
            ? new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified)
            : new(SocketType.Stream, ProtocolType.Tcp);
        try
        {
            if (isUnix)
            {
                await socket.ConnectAsync(new UnixDomainSocketEndPoint(address[unix.Length..]), token);
            }
            else
            {
                int colon = address.LastIndexOf(':');
                await socket.ConnectAsync(address[..colon].Trim('[', ']'), int.Parse(address.AsSpan(colon + 1)), token);
            }

            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private async Task ReadAnswerAsync(StreamReader reader, string wanted, CancellationToken token)
    {
        while (await reader.ReadLineAsync(token) is { } line)
        {
            if (line.Length > MaxLineBytes)
            {
                throw new IOException($"QMP at {address}: a line is too long ({line.Length} characters)");
            }

            using JsonDocument answer = Parse(line);
            if (answer.RootElement.TryGetProperty("error", out JsonElement error))
            {
                throw new IOException($"QMP at {address}: {(error.TryGetProperty("desc", out JsonElement words) ? words : error)}");
            }

            if (answer.RootElement.TryGetProperty(wanted, out _))
            {
                return;
            }
        }

        throw new IOException($"QMP at {address} closed the connection");
    }

    private JsonDocument Parse(string line)
    {
        try
        {
            return JsonDocument.Parse(line);
        }
        catch (JsonException e)
        {
            throw new IOException($"QMP at {address}: not JSON: {e.Message}", e);
        }
    }
}
