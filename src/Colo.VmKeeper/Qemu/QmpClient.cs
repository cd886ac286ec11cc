using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Linux.Devices;

namespace Colo.VmKeeper;

/// <summary>QEMU has rejected a command.</summary>
internal sealed class QmpException(string message) : IOException(message);

/// <summary>A connection to QEMU's monitor. An out-of-band command may be sent while another command waits.</summary>
internal sealed class QmpClient : IDisposable
{
    /// <summary>A command waits while QEMU sends a checkpoint or drains a disk that fails over.</summary>
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromMinutes(2);

    /// <summary>The longest reply, that of query-block for 8 disks with triggers, has about 100 KiB.</summary>
    private const int MaxLineBytes = 1 << 20;

    private readonly Socket socket;
    private readonly Action<string, QmpValue> onEvent;
    private readonly ConcurrentDictionary<long, TaskCompletionSource<QmpValue>> waiting = new();

    /// <summary>Starts at random, because QEMU may still answer a command of the former keeper.</summary>
    private long lastId = Random.Shared.Next();
    private int unanswered;

    /// <param name="onEvent">Gets the name of each event and its whole message.</param>
    public QmpClient(Socket connected, Action<string, QmpValue> onEvent)
    {
        (socket, this.onEvent) = (connected, onEvent);
        Closed = Task.Run(ReadAsync);
    }

    /// <summary>Completes when QEMU has closed the connection, or has sent something that is not QMP.</summary>
    public Task Closed { get; }

    /// <summary>
    /// Send no optional command while this is true. With eight in its queue, QEMU stops reading, also the commands that would free it.
    /// </summary>
    public bool IsBusy => Volatile.Read(ref unanswered) > 0;

    /// <exception cref="IOException">The command was rejected, or QEMU has ended or hangs.</exception>
    public Task<QmpValue> RunAsync(string command, JsonObject? arguments, CancellationToken token) =>
        SendAsync("execute", command, arguments, null, token);

    /// <summary>False if QEMU has rejected the command.</summary>
    public async Task<bool> TryRunAsync(string command, JsonObject? arguments, CancellationToken token)
    {
        try
        {
            await RunAsync(command, arguments, token);
            return true;
        }
        catch (QmpException)
        {
            return false;
        }
    }

    /// <summary>Does not wait for QEMU's main loop.</summary>
    public Task<QmpValue> RunOutOfBandAsync(string command, JsonObject? arguments, CancellationToken token) =>
        SendAsync("exec-oob", command, arguments, null, token);

    /// <summary>Gives QEMU a duplicate of the descriptor.</summary>
    public Task PassAsync(string name, SafeHandle descriptor, CancellationToken token) =>
        SendAsync("execute", "getfd", new() { ["fdname"] = name }, descriptor, token);

    public void Dispose() => socket.Dispose();

    private async Task<QmpValue> SendAsync(string verb, string command, JsonObject? arguments, SafeHandle? passed, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        long id = Interlocked.Increment(ref lastId);
        TaskCompletionSource<QmpValue> reply = waiting[id] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            JsonObject request = new() { [verb] = command, ["arguments"] = arguments ?? [], ["id"] = id };
            byte[] line = Encoding.UTF8.GetBytes(request.ToJsonString() + "\n");
            Interlocked.Increment(ref unanswered);
            if (passed is null)
            {
                await socket.SendAsync(line, CancellationToken.None);
            }
            else
            {
                DescriptorSocket.Send(socket, line, [passed], command);
            }

            await Task.WhenAny(reply.Task, Closed).WaitAsync(CommandTimeout, token);
            QmpValue answer = reply.Task.IsCompleted
                ? (await reply.Task).From(command)
                : throw new IOException($"{command}: QEMU has ended");
            return answer["return"].Exists ? answer["return"] : throw new QmpException($"{command}: {answer["error"]["desc"].Text}");
        }
        catch (Exception e) when (e is SocketException or TimeoutException or ObjectDisposedException)
        {
            throw new IOException($"{command}: QEMU does not answer", e);
        }
        finally
        {
            waiting.TryRemove(id, out _);
        }
    }

    private async Task ReadAsync()
    {
        byte[] buffer = new byte[MaxLineBytes];
        try
        {
            for (int filled = 0, read; (read = await socket.ReceiveAsync(buffer.AsMemory(filled))) > 0;)
            {
                filled += read;
                while (Array.IndexOf(buffer, (byte)'\n', 0, filled) is >= 0 and var end)
                {
                    Dispatch(new("monitor", JsonElement.Parse(buffer.AsSpan(0, end))));
                    filled -= end + 1;
                    Array.Copy(buffer, end + 1, buffer, 0, filled);
                }

                if (filled == buffer.Length)
                {
                    return;
                }
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException or JsonException or IOException)
        {
            // The commands that wait report it.
        }
    }

    private void Dispatch(QmpValue message)
    {
        if (message["event"].OptionalText is { } name)
        {
            onEvent(name, message);
        }
        else if (message["id"].OptionalNumber is { } id)
        {
            Interlocked.Decrement(ref unanswered);
            waiting.GetValueOrDefault(id)?.TrySetResult(message);
        }
    }
}
