using System.Net.Sockets;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>Waits for the clients of a listening socket without a timeout, because an agent has hundreds of idle listeners.</summary>
internal sealed class ListenerWait : IDisposable
{
    /// <summary>How often the file of a unix socket is checked. A guest that reconnects tries for much longer.</summary>
    public static readonly TimeSpan FileCheckInterval = TimeSpan.FromSeconds(1);

    private static readonly PeriodicChecks FileChecks = new("nbd-socket-files", FileCheckInterval);

    private readonly Socket listener;
    private readonly string? path;
    private readonly CancellationTokenRegistration stop;

    /// <summary>Keeps the owner from closing the socket while another thread uses it, which would defer the close.</summary>
    private readonly Lock gate = new();
    private IDisposable? fileCheck;
    private volatile bool hasEnded;

    /// <param name="path">The file of a unix socket, or null.</param>
    public ListenerWait(Socket listener, string? path, CancellationToken stopping)
    {
        (this.listener, this.path) = (listener, path);
        stop = stopping.Register(End);
    }

    /// <summary>True if the server is stopping or the socket's file is missing. The socket accepts no client then.</summary>
    public bool HasEnded => hasEnded;

    public bool WaitForClient() =>
        listener.Poll(TryWatchFile() ? Timeout.InfiniteTimeSpan : FileCheckInterval, SelectMode.SelectRead) && !hasEnded;

    public void Dispose()
    {
        stop.Dispose();
        fileCheck?.Dispose();
        lock (gate)
        {
            hasEnded = true;
        }
    }

    /// <summary>Returns false during a shortage of threads.</summary>
    private bool TryWatchFile()
    {
        try
        {
            fileCheck ??= path is null ? null : FileChecks.Add(EndIfFileIsMissing);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private void EndIfFileIsMissing()
    {
        if (!File.Exists(path))
        {
            End();
        }
    }

    /// <summary>On Linux, the shutdown of a listening socket ends a poll.</summary>
    private void End()
    {
        lock (gate)
        {
            if (!hasEnded)
            {
                hasEnded = true;
                listener.Shutdown(SocketShutdown.Both);
            }
        }
    }
}
