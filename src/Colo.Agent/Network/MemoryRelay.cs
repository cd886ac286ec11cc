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
/// with the key of the two QEMUs. See <see cref="VmDirectory.MemorySocket"/> for the keepers' side.
/// </summary>
public sealed class MemoryRelay(ILogger<MemoryRelay> log) : IDisposable
{
    /// <summary>The oldest connection without a ticket makes room for a new one, so that a stranger cannot occupy the port.</summary>
    private const int MaxUnidentified = 64;

    private const int BufferBytes = 256 << 10;

    /// <summary>The sending keeper waits longer than this, and then connects by itself.</summary>
    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan AcceptPause = TimeSpan.FromMilliseconds(100);

    /// <summary>A keeper that listens reports several times a second.</summary>
    private const int TicketMilliseconds = 10_000;

    /// <summary>By ticket, the keepers of this node that wait for memory.</summary>
    private readonly ConcurrentDictionary<string, (string Socket, long SeenAt)> receivers = new(StringComparer.Ordinal);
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
                _ = SendAsync(directory, peer, TicketOf(endpoint));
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
            || (one.Value.Socket == directory.MemorySocket && one.Key != TicketOf(endpoint))))
        {
            receivers.TryRemove(ticket, out _);
        }

        endpoint.RelayAddress = endpoint.AcceptsRelay ? listening?.Local.ToString() ?? "" : "";
        receivers[TicketOf(endpoint)] = (directory.MemorySocket, now);
    }

    public void Dispose()
    {
        StopListening();
        stop.Cancel();
    }

    /// <summary>The ticket proves knowledge of the key, and does not reveal it.</summary>
    private static string TicketOf(VmEndpoint endpoint) => Convert.ToHexString(SHA256.HashData(Encoding.UTF8.GetBytes(endpoint.Key)));

    private async Task SendAsync(VmDirectory directory, IPEndPoint peer, string ticket)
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
                await agent.SendAsync(Convert.FromHexString(ticket), limit.Token);
                await RelayAsync(keeper, agent);
            }
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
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
            byte[] ticket = new byte[SHA256.HashSizeInBytes];
            await using NetworkStream stream = new(agent);
            await stream.ReadExactlyAsync(ticket, handshake);
            if (receivers.TryGetValue(Convert.ToHexString(ticket), out (string Socket, long SeenAt) receiver))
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

    private sealed record Listening(TcpListener Listener, IPEndPoint Local, Func<IPAddress, bool> IsPeer);
}
