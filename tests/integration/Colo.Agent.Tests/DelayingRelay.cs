using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace Colo.Agent.Tests;

/// <summary>
/// A network path between two agents. It can hold back what the client sends on the connections that exist now, as a path that drops large
/// packets does, and deliver it later, as the client's kernel does, also after the client has closed its socket.
/// </summary>
internal sealed class DelayingRelay : IAsyncDisposable
{
    private readonly TcpListener listener;
    private readonly IPEndPoint server;
    private readonly CancellationTokenSource stop = new();
    private readonly ConcurrentBag<Connection> connections = [];
    private readonly Task accepting;

    public DelayingRelay(string server, int port = 0)
    {
        this.server = IPEndPoint.Parse(server);
        listener = new(IPAddress.Loopback, port);
        listener.Start();
        accepting = AcceptAsync();
    }

    public string Address => listener.LocalEndpoint.ToString()!;

    /// <summary>Runs before a new connection reaches the server. Gets the number of earlier connections.</summary>
    public Func<int, Task>? BeforeConnection { get; init; }

    /// <summary>A connection ends after the server has sent so many bytes.</summary>
    public long MaxReplyBytes { get; init; } = long.MaxValue;

    /// <summary>Data has arrived that is still held back.</summary>
    public bool HoldsData => connections.Any(c => c is { HasHeldData: true, Held.Task.IsCompleted: false });

    /// <summary>
    /// The present connections deliver nothing more to the server until <see cref="DeliverLateAsync"/>. New ones are not affected.
    /// </summary>
    public void HoldBack()
    {
        foreach (Connection connection in connections)
        {
            connection.Held ??= new(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <summary>Delivers what was held back. Ends when the server has answered it, or has closed the connection.</summary>
    public async Task DeliverLateAsync()
    {
        Connection[] late = [.. connections.Where(c => c.Held is not null)];
        foreach (Connection connection in late)
        {
            connection.Held!.TrySetResult();
        }

        await Task.WhenAll(late.Select(c => c.AnsweredLate.Task)).WaitAsync(TimeSpan.FromSeconds(60));
    }

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        listener.Dispose();
        await accepting;
        await Task.WhenAll(connections.Select(c => c.Ended));
        stop.Dispose();
    }

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                TcpClient client = await listener.AcceptTcpClientAsync(stop.Token);
                await (BeforeConnection?.Invoke(connections.Count) ?? Task.CompletedTask);
                TcpClient onward = new() { NoDelay = true };
                await onward.ConnectAsync(server, stop.Token);
                Connection connection = new();
                connection.Ended = Task.WhenAll(
                    ToServerAsync(connection, client, onward), ToClientAsync(connection, client, onward));
                connections.Add(connection);
            }
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
        {
            // Disposed.
        }
    }

    private async Task ToServerAsync(Connection connection, TcpClient client, TcpClient onward)
    {
        byte[] buffer = new byte[1 << 20];
        try
        {
            while (await client.GetStream().ReadAsync(buffer, stop.Token) is > 0 and var length)
            {
                connection.HasHeldData = connection.Held is not null;
                await (connection.Held?.Task.WaitAsync(stop.Token) ?? Task.CompletedTask);
                await onward.GetStream().WriteAsync(buffer.AsMemory(0, length), stop.Token);
            }

            await (connection.Held?.Task.WaitAsync(stop.Token) ?? Task.CompletedTask);
        }
        catch (Exception e) when (e is OperationCanceledException or IOException or InvalidOperationException)
        {
            connection.AnsweredLate.TrySetResult();
        }

        Shut(onward);
    }

    private async Task ToClientAsync(Connection connection, TcpClient client, TcpClient onward)
    {
        byte[] buffer = new byte[1 << 20];
        long left = MaxReplyBytes;
        try
        {
            while (await onward.GetStream().ReadAsync(buffer.AsMemory(0, (int)Math.Min(left, buffer.Length)), stop.Token)
                is > 0 and var length)
            {
                if (connection.Held is { Task.IsCompleted: true })
                {
                    connection.AnsweredLate.TrySetResult();
                    continue;
                }

                await client.GetStream().WriteAsync(buffer.AsMemory(0, length), stop.Token);
                if ((left -= length) == 0)
                {
                    break;
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or IOException or InvalidOperationException)
        {
            // Either side has closed it.
        }

        connection.AnsweredLate.TrySetResult();
        Shut(client);
    }

    private static void Shut(TcpClient end)
    {
        try
        {
            end.Client.Shutdown(SocketShutdown.Send);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Already closed.
        }
    }

    private sealed class Connection
    {
        public TaskCompletionSource? Held { get; set; }

        public bool HasHeldData { get; set; }

        public TaskCompletionSource AnsweredLate { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task Ended { get; set; } = Task.CompletedTask;
    }
}
