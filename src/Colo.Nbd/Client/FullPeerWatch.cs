using System.Diagnostics;
using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>
/// Keeps the connection to a server whose receive buffer is full, for example because its disk is slow. The kernel would close it after
/// the <see cref="TcpKeepAlive"/> limit, although the server's machine answers. So this class applies that limit while the buffer is full.
/// </summary>
internal sealed class FullPeerWatch : IDisposable
{
    /// <summary>The interval is a third of the kernel's shortest limit.</summary>
    private static readonly PeriodicChecks Checks = new("nbd-full-peers", TimeSpan.FromMilliseconds(500));

    /// <summary>TCP_INFO of tcp(7).</summary>
    private const int TcpInfo = 11;

    /// <summary>Offset of tcpi_segs_in, 32 bits. It also counts the server's keepalive probes.</summary>
    private const int ReceivedSegmentsAt = 140;

    /// <summary>Offset of tcpi_snd_wnd, 32 bits. It exists since Linux 5.4.</summary>
    private const int PeerWindowAt = 228;

    private readonly Socket socket;
    private readonly TimeSpan silence;
    private readonly IDisposable registration;

    /// <summary>.NET resets a connection whose socket is disposed while another thread uses it.</summary>
    private readonly Lock gate = new();
    private long heardAt;
    private uint segments;
    private bool wasFull;
    private bool isDisposed;
    private volatile bool isSilent;

    /// <param name="socket">A connected socket. It is shut down if the limit passes. Dispose this object first.</param>
    public FullPeerWatch(Socket socket, TimeSpan silence)
    {
        (this.socket, this.silence) = (socket, silence);
        registration = Checks.Add(TryCheck);
    }

    /// <exception cref="IOException">The buffer is full, and the server's machine is silent.</exception>
    public void ThrowIfSilent()
    {
        if (isSilent)
        {
            throw new IOException($"the NBD server's machine has sent nothing for {silence.TotalSeconds:0.#} s");
        }
    }

    public void Dispose()
    {
        registration.Dispose();
        lock (gate)
        {
            isDisposed = true;
        }
    }

    private void TryCheck()
    {
        lock (gate)
        {
            try
            {
                if (!isDisposed)
                {
                    Check();
                }
            }
            catch (SocketException)
            {
                // The connection has ended. Its receiver reports that.
            }
        }
    }

    private void Check()
    {
        long checkedAt = Stopwatch.GetTimestamp();
        Span<byte> info = stackalloc byte[PeerWindowAt + sizeof(uint)];
        bool isFull = socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info) == info.Length
            && BitConverter.ToUInt32(info[PeerWindowAt..]) == 0;
        if (isFull != wasFull)
        {
            TcpKeepAlive.SetTimeout(socket, isFull ? null : silence);
            wasFull = isFull;
        }

        uint received = BitConverter.ToUInt32(info[ReceivedSegmentsAt..]);
        if (received != segments)
        {
            (segments, heardAt) = (received, checkedAt);
        }
        else if (isFull && Stopwatch.GetElapsedTime(heardAt, checkedAt) >= silence)
        {
            isSilent = true;
            socket.Shutdown(SocketShutdown.Both);
        }
    }
}
