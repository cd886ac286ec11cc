using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Threading.Channels;

namespace Colo.Stacked.Cluster;

/// <summary>
/// A TCP proxy in front of one API server. It runs outside the nodes. If its server is dead, it still accepts connections and
/// acknowledges their data, so a client sees a server that hangs.
/// </summary>
internal sealed class ApiRelay(Node server, IPAddress host)
{
    private const int BufferBytes = 64 << 10;

    public IPEndPoint Address { get; } = new(host, 7000 + server.Number);

    /// <summary>The server's answers are delayed by a random time between a quarter of this and all of it.</summary>
    public TimeSpan LongestDelay { get; set; }

    public async Task ServeAsync()
    {
        using TcpListener listener = new(Address);
        listener.Start();
        while (true)
        {
            _ = RelayAsync(await listener.AcceptSocketAsync());
        }
    }

    private async Task RelayAsync(Socket accepted)
    {
        accepted.NoDelay = true;
        await using NetworkStream client = new(accepted, ownsSocket: true);
        using TcpClient upstream = new() { NoDelay = true };
        try
        {
            await upstream.ConnectAsync(server.Address, ApiServer.Port);
        }
        catch (SocketException)
        {
            await client.CopyToAsync(Stream.Null).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return;
        }

        // The end of either direction closes both connections.
        Channel<Chunk> answers = Channel.CreateUnbounded<Chunk>();
        _ = ReceiveAsync(upstream.GetStream(), answers.Writer);
        await Task.WhenAny(client.CopyToAsync(upstream.GetStream()), DeliverAsync(answers.Reader, client));
    }

    private async Task ReceiveAsync(NetworkStream upstream, ChannelWriter<Chunk> answers)
    {
        try
        {
            byte[] buffer = new byte[BufferBytes];
            Chunk? last = null;
            while (await upstream.ReadAsync(buffer) is > 0 and int length)
            {
                // The parts of one answer share their delay. Otherwise the longest of several draws would count.
                last = last is { IsFresh: true }
                    ? last with { Bytes = buffer[..length] }
                    : new(buffer[..length], Stopwatch.GetTimestamp(), LongestDelay * (0.25 + (0.75 * Random.Shared.NextDouble())));
                answers.TryWrite(last);
            }
        }
        finally
        {
            answers.Complete();
        }
    }

    private static async Task DeliverAsync(ChannelReader<Chunk> answers, NetworkStream client)
    {
        await foreach (Chunk chunk in answers.ReadAllAsync())
        {
            if (chunk.Delay - Stopwatch.GetElapsedTime(chunk.Received) is { Ticks: > 0 } left)
            {
                await Task.Delay(left);
            }

            await client.WriteAsync(chunk.Bytes);
        }
    }

    private sealed record Chunk(byte[] Bytes, long Received, TimeSpan Delay)
    {
        public bool IsFresh => Stopwatch.GetElapsedTime(Received) < TimeSpan.FromMilliseconds(50);
    }
}
