using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace Colo.Keeper;

/// <summary>
/// Detects a kubelet that will start no agent. It has stopped with its node, or it cannot exit, because one of its threads waits for a
/// device. In that case it keeps its ports, so no new kubelet can start.
/// </summary>
/// <param name="healthzPort">The kubelet's health port on the loopback address.</param>
/// <param name="timeout">How long that port must be open without an answer.</param>
internal sealed class KubeletWatch(int healthzPort, TimeSpan timeout)
{
    /// <summary>A running kubelet answers in milliseconds.</summary>
    private const double MaxProbeSeconds = 5;

    /// <summary>The kernel accepts or refuses a connection at once, unless a hung kubelet's backlog is full.</summary>
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>The kubelet has just started this process. If the port is closed now, it is not the kubelet's.</summary>
    private readonly bool isKubeletsPort = !IsClosed(healthzPort);

    /// <summary>The pause between two probes, and the time limit of each.</summary>
    private readonly TimeSpan interval = TimeSpan.FromSeconds(Math.Min(MaxProbeSeconds, timeout.TotalSeconds / 2));

    /// <summary>If the kubelet stops together with its containers, the node is shutting down.</summary>
    public bool StopsWithin(TimeSpan limit)
    {
        for (long start = Stopwatch.GetTimestamp(); isKubeletsPort && Stopwatch.GetElapsedTime(start) < limit;)
        {
            if (IsClosed(healthzPort))
            {
                return true;
            }

            Thread.Sleep(Termination.CheckInterval);
        }

        return false;
    }

    /// <returns>True when an agent connects to the listener. False if the kubelet hangs.</returns>
    public bool WaitForAgent(Socket listener)
    {
        Stopwatch silence = new();
        while (!listener.Poll(interval, SelectMode.SelectRead))
        {
            if (!IsOpenButSilentAsync().Result)
            {
                silence.Reset();
            }
            else if (silence.Elapsed < timeout)
            {
                silence.Start();
            }
            else
            {
                return listener.Poll(TimeSpan.Zero, SelectMode.SelectRead);
            }
        }

        return true;
    }

    private static bool IsClosed(int port)
    {
        using CancellationTokenSource limit = new(ConnectTimeout);
        using Socket kubelet = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            kubelet.ConnectAsync(IPAddress.Loopback, port, limit.Token).AsTask().GetAwaiter().GetResult();
            return false;
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            return e is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
        }
    }

    private async Task<bool> IsOpenButSilentAsync()
    {
        using CancellationTokenSource limit = new(interval);
        try
        {
            using Socket kubelet = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            await kubelet.ConnectAsync(IPAddress.Loopback, healthzPort, limit.Token);
            await kubelet.SendAsync("GET /healthz HTTP/1.0\r\n\r\n"u8.ToArray(), limit.Token);
            await kubelet.ReceiveAsync(new byte[1], limit.Token);
            return false;
        }
        catch (SocketException)
        {
            // The kubelet has exited, so a new one can start.
            return false;
        }
        catch (OperationCanceledException)
        {
            return true;
        }
    }
}
