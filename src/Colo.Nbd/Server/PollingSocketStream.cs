using System.Diagnostics;
using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>
/// A synchronous socket stream that uses <see cref="AdaptivePoll"/>. Allows one reader and one writer at a time. Owns the socket.
/// </summary>
/// <remarks>Async socket calls would add a hop through the runtime's epoll thread to every operation.</remarks>
internal sealed class PollingSocketStream : DuplexStream, INonBlockingSend, IAbortable
{
    private readonly Socket socket;
    private readonly TimeSpan sendStall;
    private readonly FullPeerWatch? fullPeer;
    private AdaptivePoll poll;

    /// <summary>The kernel has no notification for TCP acknowledgements, so they are polled.</summary>
    private static readonly TimeSpan AckPollInterval = TimeSpan.FromMilliseconds(1);

    /// <summary>TCP_INFO of tcp(7). The first byte is tcpi_state.</summary>
    private const int TcpInfo = 11;

    /// <summary>Offset of tcpi_unacked, 32 bits.</summary>
    private const int UnacknowledgedAt = 24;

    /// <summary>Offsets of tcpi_last_data_recv and tcpi_last_ack_recv: milliseconds, 32 bits.</summary>
    private const int SinceDataAt = 52;
    private const int SinceAckAt = 56;

    /// <summary>Offset of tcpi_bytes_acked, 64 bits.</summary>
    private const int AcknowledgedAt = 120;

    /// <summary>Offset of tcpi_notsent_bytes, 32 bits.</summary>
    private const int NotSentAt = 144;

    private const byte TcpEstablished = 1;

    public PollingSocketStream(Socket socket, TimeSpan busyPoll, TimeSpan sendStall, TimeSpan? peerSilence = null)
    {
        (this.socket, this.sendStall) = (socket, sendStall);
        poll = new(busyPoll);
        NbdSocket.Configure(socket, peerSilence);
        fullPeer = socket.ProtocolType == ProtocolType.Tcp && peerSilence is { } silence ? new(socket, silence) : null;
    }

    public override bool CanTimeout => true;

    public override int ReadTimeout { get; set; } = Timeout.Infinite;

    public override int Read(Span<byte> buffer)
    {
        int received;
        while (!TryReceive(buffer, out received))
        {
            if (!poll.TryYield() && !socket.Poll(TimeSpan.FromMilliseconds(ReadTimeout), SelectMode.SelectRead))
            {
                throw new IOException($"receive: the peer sent nothing for {ReadTimeout / 1000.0:0.#} s in the middle of a request");
            }
        }

        fullPeer?.ThrowIfSilent();
        poll.Found();
        return received;
    }

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        while (!buffer.IsEmpty)
        {
            int sent = TrySend(buffer);
            if (sent == 0 && !socket.Poll(sendStall, SelectMode.SelectWrite))
            {
                throw new IOException($"send: the peer read nothing for {sendStall.TotalSeconds:0.#} s");
            }

            buffer = buffer[sent..];
        }
    }

    public int TrySend(ReadOnlySpan<byte> buffer)
    {
        int sent = socket.Send(buffer, SocketFlags.None, out SocketError error);
        return error switch
        {
            SocketError.Success => sent,
            SocketError.WouldBlock => 0,
            _ => throw new IOException($"send: {error}", new SocketException((int)error)),
        };
    }

    public bool IsPeerGone => HasEnded(socket);

    public bool DetectsDisconnectLate => socket.ProtocolType == ProtocolType.Tcp;

    /// <summary>Time since the peer's machine last sent data or an acknowledgement. Zero if unknown.</summary>
    public TimeSpan SilentFor
    {
        get
        {
            if (socket.ProtocolType != ProtocolType.Tcp)
            {
                return TimeSpan.Zero;
            }

            try
            {
                Span<byte> info = stackalloc byte[SinceAckAt + sizeof(uint)];
                socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info);
                return TimeSpan.FromMilliseconds(
                    Math.Min(BitConverter.ToUInt32(info[SinceDataAt..]), BitConverter.ToUInt32(info[SinceAckAt..])));
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                return TimeSpan.Zero;
            }
        }
    }

    /// <summary>True if either side has closed the connection, even if unread data remains.</summary>
    public static bool HasEnded(Socket socket)
    {
        try
        {
            if (socket.ProtocolType != ProtocolType.Tcp)
            {
                // Sends nothing, but fails if the other end is closed.
                socket.Send(ReadOnlySpan<byte>.Empty, SocketFlags.None, out SocketError error);
                return error is not (SocketError.Success or SocketError.WouldBlock);
            }

            Span<byte> state = stackalloc byte[1];
            socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, state);
            return state[0] != TcpEstablished;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return true;
        }
    }

    public bool? WaitUntilAcknowledged(Func<bool> isObsolete)
    {
        try
        {
            Span<byte> info = stackalloc byte[NotSentAt + sizeof(uint)];
            ulong taken = 0;
            long lastProgress = Stopwatch.GetTimestamp();
            while (true)
            {
                socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info);
                if (info[0] != TcpEstablished)
                {
                    return false;
                }

                if (BitConverter.ToUInt32(info[UnacknowledgedAt..]) == 0 && BitConverter.ToUInt32(info[NotSentAt..]) == 0)
                {
                    return true;
                }

                if (isObsolete())
                {
                    return null;
                }

                ulong takenNow = BitConverter.ToUInt64(info[AcknowledgedAt..]);
                if (takenNow != taken)
                {
                    (taken, lastProgress) = (takenNow, Stopwatch.GetTimestamp());
                }
                else if (Stopwatch.GetElapsedTime(lastProgress) > sendStall)
                {
                    return false; // the peer has stopped reading
                }

                socket.Poll(AckPollInterval, SelectMode.SelectError);
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return false;
        }
    }

    public void Abort() => NbdSocket.ShutDown(socket, SocketShutdown.Both);

    public void EndReceiving() => NbdSocket.ShutDown(socket, SocketShutdown.Receive);

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            fullPeer?.Dispose();
            socket.Dispose();
        }

        base.Dispose(disposing);
    }

    private bool TryReceive(Span<byte> buffer, out int received)
    {
        received = socket.Receive(buffer, SocketFlags.None, out SocketError error);
        return error switch
        {
            SocketError.Success => true,
            SocketError.WouldBlock => false,
            _ => throw new IOException($"receive: {error}", new SocketException((int)error)),
        };
    }
}

internal interface INonBlockingSend
{
    int TrySend(ReadOnlySpan<byte> buffer);
}

internal interface IAbortable
{
    /// <summary>Shuts down both directions. Blocked calls return or throw IOException.</summary>
    void Abort();

    /// <summary>The reader gets the buffered data, then the end of the stream. Sending still works.</summary>
    void EndReceiving();

    /// <summary>True if either side has closed the connection, even if unread data remains.</summary>
    bool IsPeerGone { get; }

    /// <summary>True for TCP. The FIN of a killed client arrives only after all its data, which may take minutes.</summary>
    bool DetectsDisconnectLate { get; }

    /// <summary>
    /// Waits until the peer has acknowledged all sent data. That proves that it is alive, because a kernel acknowledges nothing for a
    /// dead process.
    /// </summary>
    /// <returns>False if the peer is gone or stalled. Null if <paramref name="isObsolete"/> became true first.</returns>
    bool? WaitUntilAcknowledged(Func<bool> isObsolete);
}
