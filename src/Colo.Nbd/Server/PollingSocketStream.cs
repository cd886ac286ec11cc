using System.Diagnostics;
using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>
/// A connected socket as a synchronous stream that polls for a short while before it sleeps: waking a sleeping thread costs more
/// than serving a small request. One reader and one writer at a time. Owns the socket. <see cref="Abort"/> from any thread.
/// </summary>
/// <remarks>The socket is non-blocking and never used with async calls: those would route every operation through the runtime's
/// epoll thread, a thread hop each.</remarks>
internal sealed class PollingSocketStream : Stream, INonBlockingSend, IAbortable
{
    private const int Forever = -1;
    private const int UnixSendBufferBytes = 1 << 20;

    private readonly Socket socket;
    private readonly TimeSpan sendStall;
    private AdaptivePoll poll;

    /// <summary>Between two looks whether the peer has taken everything; nothing wakes us up for that.</summary>
    private static readonly TimeSpan TakenCheckInterval = TimeSpan.FromMilliseconds(1);

    /// <summary>tcp(7): a struct. Its first byte is the state of the connection.</summary>
    private const int TcpInfo = 11;

    /// <summary>In <see cref="TcpInfo"/>, 32 bits: packets that were sent and not acknowledged.</summary>
    private const int UnacknowledgedAt = 24;

    /// <summary>In <see cref="TcpInfo"/>, 64 bits: bytes that the peer's machine has taken.</summary>
    private const int AcknowledgedAt = 120;

    /// <summary>In <see cref="TcpInfo"/>, 32 bits: bytes that were not sent yet.</summary>
    private const int NotSentAt = 144;

    /// <summary>Of <see cref="TcpInfo"/>: neither side has closed it.</summary>
    private const byte TcpEstablished = 1;

    public PollingSocketStream(Socket socket, TimeSpan busyPoll, TimeSpan sendStall, TimeSpan? peerSilence = null)
    {
        (this.socket, this.sendStall) = (socket, sendStall);
        poll = new(busyPoll);
        socket.Blocking = false;
        if (socket.ProtocolType == ProtocolType.Tcp)
        {
            socket.NoDelay = true;
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
            if (peerSilence is { } silence)
            {
                TcpSilence.Limit(socket, silence);
            }
        }
        else
        {
            // As much of a large read in one send as the system allows; TCP sizes its buffers itself.
            socket.SendBufferSize = UnixSendBufferBytes;
        }
    }

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    public override int Read(Span<byte> buffer)
    {
        int received;
        while (!TryReceive(buffer, out received))
        {
            if (!poll.TryGiveWay())
            {
                socket.Poll(Forever, SelectMode.SelectRead);
            }
        }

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
                throw new IOException($"send: the peer took nothing for {sendStall.TotalSeconds:0.#} s");
            }

            buffer = buffer[sent..];
        }
    }

    /// <inheritdoc/>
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

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override void Flush()
    {
        // Nothing is kept back.
    }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public bool IsPeerGone
    {
        get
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
    }

    public bool HearsEndLate => socket.ProtocolType == ProtocolType.Tcp;

    public bool? WaitUntilTaken(Func<bool> isMoot)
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

                if (isMoot())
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
                    return false; // it lives, perhaps, but reads nothing: as in Write
                }

                socket.Poll(TakenCheckInterval, SelectMode.SelectError);
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return false;
        }
    }

    public void Abort() => Shutdown(SocketShutdown.Both);

    public void EndReceiving() => Shutdown(SocketShutdown.Receive);

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            socket.Dispose();
        }

        base.Dispose(disposing);
    }

    private void Shutdown(SocketShutdown how)
    {
        try
        {
            socket.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Already gone: that is what was wanted.
        }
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

/// <summary>A stream that can take what fits right now.</summary>
internal interface INonBlockingSend
{
    /// <summary>Bytes taken, from none to all; never waits.</summary>
    /// <exception cref="IOException">the connection is gone.</exception>
    int TrySend(ReadOnlySpan<byte> buffer);
}

/// <summary>A stream whose waiting reader and writer can be woken by its end, from any thread.</summary>
internal interface IAbortable
{
    /// <summary>Both directions end; whoever waits sees the end or an IOException.</summary>
    void Abort();

    /// <summary>The reader sees the end after what has arrived; sending goes on.</summary>
    void EndReceiving();

    /// <summary>The peer has closed its end, or we have closed ours. True also while data that it sent before is still to be read.</summary>
    bool IsPeerGone { get; }

    /// <summary>
    /// True over a network: a client that was killed counts as there until all that it had sent, and then its end, has arrived. That may take minutes.
    /// </summary>
    bool HearsEndLate { get; }

    /// <summary>
    /// Returns when the peer's machine has taken all that was sent here. It takes nothing for a process that has ended, so the peer lived after the
    /// last byte was sent. False: it is gone, or takes nothing for as long as a send may wait. Null: <paramref name="isMoot"/> became true before.
    /// </summary>
    bool? WaitUntilTaken(Func<bool> isMoot);
}
