using System.Diagnostics;
using System.Net.Sockets;

namespace Colo.Nbd.Wire;

/// <summary>
/// Keeps the connection to a peer whose receive buffer is full, for example because its disk is slow. The kernel would close it after
/// the <see cref="TcpKeepAlive"/> limit, although the peer's machine answers. So this class applies that limit while the buffer is full.
/// </summary>
internal sealed class FullPeerWatch : IDisposable
{
    /// <summary>The interval is a third of the kernel's shortest limit.</summary>
    private static readonly PeriodicChecks Checks = new("nbd-full-peers", TimeSpan.FromMilliseconds(500));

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
    /// <exception cref="IOException">No thread can be started.</exception>
    public FullPeerWatch(Socket socket, TimeSpan silence)
    {
        (this.socket, this.silence) = (socket, silence);
        registration = Checks.Add(TryCheck);
    }

    /// <exception cref="IOException">The buffer is full, and the peer's machine is silent.</exception>
    public void ThrowIfSilent()
    {
        if (isSilent)
        {
            throw new IOException($"the NBD peer's machine has sent nothing for {silence.TotalSeconds:0.#} s");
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
        bool isFull = TcpInfo.TryRead(socket, out TcpInfo info) && info.IsPeerFull;
        if (isFull != wasFull)
        {
            TcpKeepAlive.SetTimeout(socket, isFull ? null : silence);
            wasFull = isFull;
        }

        if (info.ReceivedSegments != segments)
        {
            (segments, heardAt) = (info.ReceivedSegments, checkedAt);
        }
        else if (isFull && Stopwatch.GetElapsedTime(heardAt, checkedAt) >= silence)
        {
            isSilent = true;
            socket.Shutdown(SocketShutdown.Both);
        }
    }
}
