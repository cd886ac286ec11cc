using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Network;

/// <summary>
/// Carries the memory of VMs between two agents, because their pods cannot reach the replication network. The stream stays encrypted
/// with the key of the two QEMUs. See <see cref="VmDirectory.MemorySocket"/> for the keepers' side. The sender names the receiver by a
/// ticket, gets a random challenge, and answers it with the key. An agent that does not know the ticket closes the connection.
/// </summary>
public sealed class MemoryRelay(ILogger<MemoryRelay> log) : IDisposable
{
    /// <summary>The oldest connection without a proof makes room for a new one, so that a stranger cannot occupy the port.</summary>
    private const int MaxUnidentified = 64;

    private const int BufferBytes = 256 << 10;

    /// <summary>The size of a ticket, of a challenge and of its answer.</summary>
    private const int MessageBytes = HMACSHA256.HashSizeInBytes;

    /// <summary>The sending keeper waits longer than this, and then connects by itself.</summary>
    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan AcceptPause = TimeSpan.FromMilliseconds(100);

    /// <summary>A keeper that listens reports several times a second.</summary>
    private const int TicketMilliseconds = 10_000;

    /// <summary>By ticket, the keepers of this node that wait for memory.</summary>
    private readonly ConcurrentDictionary<string, Receiver> receivers = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource stop = new();
    private volatile Listening? listening;

    /// <summary>Can be repeated.</summary>
    /// <param name="isPeer">Admits the usual address of another node.</param>
    /// <exception cref="SocketException">The port is taken.</exception>
    public void Listen(IPEndPoint local, Func<IPAddress, bool> isPeer)
    {
        if (listening is null)
        {
            TcpListener listener = new(local);
            listener.Start();
            listening = new(listener, local, isPeer);
            _ = AcceptAsync(listening);
        }
    }

    /// <summary>Open connections continue.</summary>
    public void StopListening()
    {
        Listening? former = listening;
        listening = null;
        former?.Listener.Dispose();
    }

    /// <summary>Call this before an order goes to the keeper. It connects the keeper if that waits for the relay.</summary>
    public void PrepareSender(VmDirectory directory, VmOrder order)
    {
        if (order.Secondary is { RelayAddress.Length: > 0 } endpoint)
        {
            // Another node has named the address, so it must not lead anywhere else.
            if (listening is { } own && IPEndPoint.TryParse(endpoint.RelayAddress, out IPEndPoint? peer)
                && peer.Port == own.Local.Port && own.IsPeer(peer.Address))
            {
                _ = SendAsync(directory, peer, endpoint.Key);
            }
            else
            {
                endpoint.RelayAddress = "";
            }
        }
    }

    /// <summary>Call this before a report goes to the control plane.</summary>
    public void PrepareReceiver(VmDirectory directory, VmReport report)
    {
        if (report.Endpoint is not { } endpoint)
        {
            return;
        }

        long now = Environment.TickCount64;
        foreach ((string ticket, _) in receivers.Where(one => now - one.Value.SeenAt > TicketMilliseconds
            || (one.Value.Socket == directory.MemorySocket && one.Value.Key != endpoint.Key)))
        {
            receivers.TryRemove(ticket, out _);
        }

        endpoint.RelayAddress = endpoint.AcceptsRelay ? listening?.Local.ToString() ?? "" : "";
        receivers[Convert.ToHexString(TicketOf(endpoint.Key))] = new(directory.MemorySocket, endpoint.Key, now);
    }

    public void Dispose()
    {
        StopListening();
        stop.Cancel();
    }

    private static byte[] TicketOf(string key) => Sign(key, "ticket"u8);

    private static byte[] Sign(string key, ReadOnlySpan<byte> message) => HMACSHA256.HashData(Encoding.UTF8.GetBytes(key), message);

    private static async Task<byte[]> ReadMessageAsync(Socket agent, CancellationToken token)
    {
        byte[] message = new byte[MessageBytes];
        await using NetworkStream stream = new(agent);
        await stream.ReadExactlyAsync(message, token);
        return message;
    }

    private async Task SendAsync(VmDirectory directory, IPEndPoint peer, string key)
    {
        using Socket keeper = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        using Socket agent = new(peer.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        bool isWanted = false;
        try
        {
            using CancellationTokenSource limit = new(HandshakeTimeout);
            await PrivateFile.ConnectAsync(keeper, directory.MemorySocket, limit.Token);

            // Each order tries to connect, and the keeper accepts only one of them.
            if (isWanted = await keeper.ReceiveAsync(new byte[1], limit.Token) > 0)
            {
                await agent.ConnectAsync(peer, limit.Token);
                await agent.SendAsync(TicketOf(key), limit.Token);
                await agent.SendAsync(Sign(key, await ReadMessageAsync(agent, limit.Token)), limit.Token);
                await RelayAsync(keeper, agent);
            }
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            if (isWanted)
            {
                log.RelayFailed(peer.ToString(), e is SocketException ? e.Message : "no answer");
            }
        }
    }

    private async Task AcceptAsync(Listening own)
    {
        Queue<CancellationTokenSource> handshakes = [];
        while (listening == own)
        {
            try
            {
                Socket agent = await own.Listener.AcceptSocketAsync();
                if (agent.RemoteEndPoint is not IPEndPoint sender || !own.IsPeer(sender.Address))
                {
                    agent.Dispose();
                    continue;
                }

                // This source is never disposed, because the queue may cancel it later. Its timer ends by itself.
                CancellationTokenSource limit = new(HandshakeTimeout);
                handshakes.Enqueue(limit);
                await (handshakes.Count > MaxUnidentified ? handshakes.Dequeue().CancelAsync() : Task.CompletedTask);
                _ = ReceiveAsync(agent, limit.Token);
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException or InvalidOperationException)
            {
                // The listener is closed, or the process has no free descriptor.
                await Task.Delay(AcceptPause);
            }
        }
    }

    private async Task ReceiveAsync(Socket accepted, CancellationToken handshake)
    {
        using Socket agent = accepted;
        try
        {
            if (!receivers.TryGetValue(Convert.ToHexString(await ReadMessageAsync(agent, handshake)), out Receiver? receiver))
            {
                return;
            }

            byte[] challenge = RandomNumberGenerator.GetBytes(MessageBytes);
            await agent.SendAsync(challenge, handshake);
            byte[] answer = await ReadMessageAsync(agent, handshake);
            if (CryptographicOperations.FixedTimeEquals(answer, Sign(receiver.Key, challenge)))
            {
                using Socket keeper = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                await PrivateFile.ConnectAsync(keeper, receiver.Socket, handshake);
                await RelayAsync(keeper, agent);
            }
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            // The sender gets no confirmation, and connects by itself.
        }
    }

    /// <summary>Ends when either side has closed. QEMU does that when its keeper gives up the other VM.</summary>
    private async Task RelayAsync(Socket keeper, Socket agent)
    {
        agent.NoDelay = true;
        agent.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(stop.Token);
        Task[] copies = [CopyAsync(keeper, agent, end.Token), CopyAsync(agent, keeper, end.Token)];
        await Task.WhenAny(copies);
        await end.CancelAsync();
        await Task.WhenAll(copies).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static async Task CopyAsync(Socket source, Socket destination, CancellationToken token)
    {
        await using NetworkStream from = new(source), to = new(destination);
        await from.CopyToAsync(to, BufferBytes, token);
    }

    private sealed record Receiver(string Socket, string Key, long SeenAt);

    private sealed record Listening(TcpListener Listener, IPEndPoint Local, Func<IPAddress, bool> IsPeer);
}
