using System.Net;
using System.Net.Sockets;

namespace Colo.Kubernetes.Tests.Kit;

/// <summary>A TCP proxy for the API server that can close connections or drop their data. TLS stays end to end.</summary>
internal sealed class Forwarder : IAsyncDisposable
{
    private readonly int target;
    private readonly int port;
    private readonly Lock guard = new();
    private readonly List<Socket> sockets = [];
    private readonly List<Task> tasks = [];
    private readonly TaskCompletionSource dropped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Socket? listener;
    private TaskCompletionSource flowing = Flowing();
    private int stranded;
    private int unanswered;
    private int accepted;

    public Forwarder(Uri server)
    {
        target = server.Port;
        listener = Listen(0);
        port = ((IPEndPoint)listener.LocalEndPoint!).Port;
        Accept(listener);
    }

    public Uri Address => new($"https://127.0.0.1:{port}");

    public int Connections => Volatile.Read(ref accepted);

    /// <summary>Ends when a stranded connection has lost its first data.</summary>
    public Task Dropped => dropped.Task;

    /// <summary>Closes every connection. New connections work.</summary>
    public void Break()
    {
        lock (guard)
        {
            sockets.ForEach(s => s.Dispose());
            sockets.Clear();
        }
    }

    /// <summary>Closes every connection and rejects new ones.</summary>
    public void Cut()
    {
        lock (guard)
        {
            listener?.Dispose();
            listener = null;
            Break();
        }
    }

    /// <summary>Drops all data from now on without an error.</summary>
    public void Silence()
    {
        lock (guard)
        {
            flowing = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <summary>Drops all data of the existing connections, as if the peer's machine had failed. New connections work.</summary>
    public void Strand()
    {
        lock (guard)
        {
            stranded = accepted;
        }
    }

    /// <summary>Like <see cref="Strand"/>, but the requests still arrive.</summary>
    public void DropAnswers()
    {
        lock (guard)
        {
            unanswered = accepted;
        }
    }

    public void Heal()
    {
        lock (guard)
        {
            flowing.TrySetResult();
            if (listener is null)
            {
                listener = Listen(port);
                Accept(listener);
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        Cut();
        Task[] running;
        lock (guard)
        {
            flowing.TrySetResult();
            running = [.. tasks];
        }

        await Task.WhenAll(running);
    }

    private static TaskCompletionSource Flowing()
    {
        TaskCompletionSource source = new();
        source.SetResult();
        return source;
    }

    private static Socket Listen(int port)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.ReuseAddress, optionValue: true);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
        socket.Listen();
        return socket;
    }

    private void Accept(Socket from) => Own(AcceptAsync(from));

    private void Own(Task task)
    {
        lock (guard)
        {
            tasks.Add(task);
        }
    }

    private async Task AcceptAsync(Socket from)
    {
        try
        {
            while (true)
            {
                Socket near = await from.AcceptAsync();
                Socket far = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
                int number;
                lock (guard)
                {
                    sockets.Add(near);
                    sockets.Add(far);
                    number = ++accepted;
                }

                await far.ConnectAsync(IPAddress.Loopback, target);
                Own(PumpAsync(near, far, () => number > stranded));
                Own(PumpAsync(far, near, () => number > Math.Max(stranded, unanswered)));
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            lock (guard)
            {
                if (ReferenceEquals(listener, from))
                {
                    // The server is down: this connection is over, the next one may find it.
                    Accept(from);
                }
            }
        }
    }

    private async Task PumpAsync(Socket from, Socket to, Func<bool> isDelivered)
    {
        byte[] buffer = new byte[16 * 1024];
        try
        {
            while (await from.ReceiveAsync(buffer) is var read and > 0)
            {
                await flowing.Task;
                if (isDelivered())
                {
                    await to.SendAsync(buffer.AsMemory(0, read));
                }
                else
                {
                    dropped.TrySetResult();
                }
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Cut, or ended by a side.
        }

        from.Dispose();
        to.Dispose();
    }
}
