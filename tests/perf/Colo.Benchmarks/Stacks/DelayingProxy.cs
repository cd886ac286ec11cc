using System.Buffers;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Threading.Channels;

namespace Colo.Benchmarks.Stacks;

/// <summary>Relays TCP on the loopback interface. Each byte arrives half a round trip later, however many are on their way.</summary>
internal sealed class DelayingProxy : IAsyncDisposable
{
    private const int PieceBytes = 128 << 10;

    private readonly ArrayPool<byte> buffers = ArrayPool<byte>.Create(PieceBytes, maxArraysPerBucket: 4096);
    private readonly TcpListener listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource stopped = new();
    private readonly List<Task> connections = [];
    private readonly Wire upward = new(), downward = new();
    private readonly TimeSpan roundTrip;
    private readonly Task accepting;

    public DelayingProxy(int serverPort, TimeSpan roundTrip)
    {
        this.roundTrip = roundTrip;
        listener.Start();
        accepting = AcceptAsync(serverPort);
    }

    public int Port => ((IPEndPoint)listener.LocalEndpoint).Port;

    /// <summary>All connections share this bandwidth in each direction.</summary>
    public double BitsPerSecond { get; set; } = double.PositiveInfinity;

    public async ValueTask DisposeAsync()
    {
        await stopped.CancelAsync();
        await accepting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Task.WhenAll(connections).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        listener.Dispose();
        stopped.Dispose();
    }

    private async Task AcceptAsync(int serverPort)
    {
        while (true)
        {
            connections.Add(RelayAsync(await listener.AcceptSocketAsync(stopped.Token), serverPort));
        }
    }

    private async Task RelayAsync(Socket accepted, int serverPort)
    {
        using Socket client = accepted, server = new(SocketType.Stream, ProtocolType.Tcp);
        client.NoDelay = server.NoDelay = true;

        // TCP's handshake.
        await Task.Delay(roundTrip, stopped.Token);
        await server.ConnectAsync(IPAddress.Loopback, serverPort, stopped.Token);
        Channel<Piece> up = Channel.CreateUnbounded<Piece>(), down = Channel.CreateUnbounded<Piece>();
        await Task.WhenAll(
            ReceiveAsync(client, upward, up), DeliverAsync(up, server), ReceiveAsync(server, downward, down), DeliverAsync(down, client));
    }

    private async Task ReceiveAsync(Socket from, Wire wire, ChannelWriter<Piece> line)
    {
        try
        {
            while (buffers.Rent(PieceBytes) is var buffer && await from.ReceiveAsync(buffer, stopped.Token) is > 0 and int length)
            {
                line.TryWrite(new(buffer, length, wire.Send(8.0 * length / BitsPerSecond)));
            }
        }
        finally
        {
            line.Complete();
        }
    }

    private async Task DeliverAsync(ChannelReader<Piece> line, Socket to)
    {
        await foreach (Piece piece in line.ReadAllAsync(stopped.Token))
        {
            while ((roundTrip / 2) - Stopwatch.GetElapsedTime(piece.SentAt) is { Ticks: > 0 } left)
            {
                await Task.Delay((int)Math.Ceiling(left.TotalMilliseconds), stopped.Token);
            }

            await to.SendAsync(piece.Buffer.AsMemory(0, piece.Length), stopped.Token);
            buffers.Return(piece.Buffer);
        }

        to.Shutdown(SocketShutdown.Send);
    }

    private readonly record struct Piece(byte[] Buffer, int Length, long SentAt);

    private sealed class Wire
    {
        private readonly Lock gate = new();
        private long freeAt;

        /// <summary>Returns the timestamp at which a transfer that starts after the former ones will have ended.</summary>
        public long Send(double seconds)
        {
            lock (gate)
            {
                return freeAt = Math.Max(freeAt, Stopwatch.GetTimestamp()) + (long)(seconds * Stopwatch.Frequency);
            }
        }
    }
}
