using System.Net;
using System.Net.Sockets;

namespace Colo.Agent.Network;

/// <summary>
/// Proves that a peer accepts new TCP connections over a link. A firewall may pass the datagrams and each open connection, and still
/// drop those. The probe resets its connection instead of completing the handshake, so the peer's agent never sees it.
/// </summary>
/// <param name="source">The address of a <see cref="Reserve"/>d port. Packets from there always take the link.</param>
internal sealed class HandshakeProbe(IPEndPoint source, IPEndPoint peer) : IDisposable
{
    /// <summary>TCP_QUICKACK. Without it, the kernel delays the last packet of the handshake by 200 ms.</summary>
    private const int QuickAck = 12;
    private const int SolSocket = 1, SoReuseAddress = 2;

    /// <summary>One failure may be a lost packet.</summary>
    private const int MaxFailures = 2;

    /// <summary>TCP repeats a SYN after 1 s.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1.5);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(500);

    private Socket? attempt;
    private TimeSpan dueAt;
    private bool hasSucceeded;
    private int failures;

    public bool IsOpen => hasSucceeded && !IsClosed;

    /// <summary>A probe without a result is neither open nor closed.</summary>
    public bool IsClosed => failures >= MaxFailures;

    /// <summary>Returns a socket that keeps other programs from a free port.</summary>
    public static Socket Reserve(IPAddress local) => Bind(new(local, 0));

    /// <summary>Never blocks. Call it at least every 200 ms.</summary>
    /// <param name="pause">The time from a success to the next attempt. Null begins none.</param>
    public void Advance(TimeSpan now, TimeSpan? pause)
    {
        if (attempt is null)
        {
            if (now >= dueAt && pause is not null)
            {
                Begin(now);
            }
        }
        else if (attempt.Poll(TimeSpan.Zero, SelectMode.SelectWrite) || attempt.Poll(TimeSpan.Zero, SelectMode.SelectError))
        {
            bool isConnected = attempt.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error) is 0;
            End(now, isConnected ? pause ?? RetryPause : null);
        }
        else if (now >= dueAt)
        {
            End(now, pauseAfterSuccess: null);
        }
    }

    public void Dispose()
    {
        attempt?.Dispose();
        attempt = null;
    }

    private static Socket Bind(IPEndPoint local)
    {
        Socket socket = new(local.AddressFamily, SocketType.Stream, ProtocolType.Tcp) { Blocking = false };
        try
        {
            socket.SetRawSocketOption(SolSocket, SoReuseAddress, BitConverter.GetBytes(1));
            socket.Bind(local);
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private void Begin(TimeSpan now)
    {
        dueAt = now + Timeout;
        try
        {
            attempt = Bind(source);
            attempt.LingerState = new(enable: true, seconds: 0);
            attempt.SetRawSocketOption((int)SocketOptionLevel.Tcp, QuickAck, BitConverter.GetBytes(0));
            attempt.Connect(peer);
        }
        catch (SocketException e) when (e.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress)
        {
            // The handshake has begun.
        }
        catch (SocketException)
        {
            End(now, pauseAfterSuccess: null);
        }
    }

    private void End(TimeSpan now, TimeSpan? pauseAfterSuccess)
    {
        Dispose();
        hasSucceeded |= pauseAfterSuccess is not null;
        (failures, dueAt) = (pauseAfterSuccess is null ? Math.Min(failures + 1, MaxFailures) : 0, now + (pauseAfterSuccess ?? RetryPause));
    }
}
