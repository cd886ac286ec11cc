using System.Diagnostics;
using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>
/// Notices a dead server within a fraction of a second, for which TCP's keepalive is too coarse. It counts only the time in which sent
/// data stays unacknowledged. The server's kernel acknowledges, so a slow disk or a busy process never looks silent.
/// </summary>
/// <param name="socket">A connected TCP socket. Dispose this object first.</param>
internal sealed class SilenceWatch(Socket socket) : IDisposable
{
    /// <summary>An idle connection gets a heartbeat in every second round.</summary>
    private static readonly PeriodicChecks Checks = new("nbd-silence", TimeSpan.FromMilliseconds(50));

    /// <summary>.NET resets a connection whose socket is disposed while another thread uses it.</summary>
    private readonly Lock gate = new();
    private IDisposable? registration;
    private TimeSpan? limit;
    private uint segments;
    private long? waitsSince;
    private bool isDisposed;
    private volatile string? failure;

    /// <summary>Returns for how long the server's machine has been silent. Call it regularly.</summary>
    /// <param name="sendHeartbeat">Called if the connection is idle. It must not block.</param>
    public TimeSpan Probe(Action sendHeartbeat)
    {
        bool isIdle;
        lock (gate)
        {
            if (isDisposed || !TcpInfo.TryRead(socket, out TcpInfo info))
            {
                return TimeSpan.Zero;
            }

            // The kernel probes a full buffer too rarely. FullPeerWatch covers that case.
            long now = Stopwatch.GetTimestamp();
            bool hasHeard = info.ReceivedSegments != segments, waits = info.HasUnacknowledgedData && !info.IsPeerFull;
            (segments, isIdle) = (info.ReceivedSegments, !hasHeard && !info.HasUnacknowledgedData);
            waitsSince = !waits ? null : hasHeard ? now : waitsSince ?? now;
            if (!isIdle)
            {
                return waitsSince is { } since ? Stopwatch.GetElapsedTime(since, now) : TimeSpan.Zero;
            }
        }

        sendHeartbeat();
        lock (gate)
        {
            waitsSince ??= Stopwatch.GetTimestamp();
        }

        return TimeSpan.Zero;
    }

    /// <summary>Shuts the socket down after this much silence. Null ends the watch.</summary>
    public void Limit(TimeSpan? silence, Action sendHeartbeat)
    {
        lock (gate)
        {
            limit = silence;
            registration?.Dispose();
            registration = silence is null || isDisposed ? null : Checks.Add(() => Check(sendHeartbeat));
        }
    }

    /// <exception cref="IOException">The limit has ended the connection.</exception>
    public void ThrowIfSilent()
    {
        if (failure is { } reason)
        {
            throw new IOException(reason);
        }
    }

    public void Dispose()
    {
        lock (gate)
        {
            isDisposed = true;
            registration?.Dispose();
        }
    }

    private void Check(Action sendHeartbeat)
    {
        TimeSpan silence = Probe(sendHeartbeat);
        lock (gate)
        {
            if (isDisposed || !(silence >= limit))
            {
                return;
            }

            failure ??= $"the NBD server's machine has sent nothing for {silence.TotalSeconds:0.0} s";
            try
            {
                socket.Shutdown(SocketShutdown.Both);
            }
            catch (SocketException)
            {
                // The connection has ended. Its receiver reports that.
            }
        }
    }
}
