using System.Net;
using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Kubernetes;

/// <summary>Connects to an address that leads to several API servers. A Service keeps a dead one for up to half a minute.</summary>
internal static class ApiSockets
{
    /// <summary>The delay between attempts that RFC 8305 recommends. Each has a new source port, so a Service picks again.</summary>
    private static readonly TimeSpan AttemptDelay = TimeSpan.FromMilliseconds(250);
    private const int MaxAttempts = 8;

    /// <summary>TCP_USER_TIMEOUT of tcp(7): how long sent data may stay unacknowledged. .NET has no name for it.</summary>
    private const int UserTimeout = 18;

    /// <summary>
    /// Linux sends a segment four times within this time, so packet loss rarely ends a connection. TCP's keepalive stays off. It sends
    /// only one probe a second, and one lost probe would end the connection.
    /// </summary>
    private const int UserTimeoutMilliseconds = 2000;

    public static async ValueTask<Stream> ConnectAsync(DnsEndPoint server, CancellationToken token)
    {
        IPAddress[] addresses = await Dns.GetHostAddressesAsync(server.Host, token);
        using CancellationTokenSource race = CancellationTokenSource.CreateLinkedTokenSource(token);
        List<Task<Socket>> pending = [];
        try
        {
            for (int started = 0; ;)
            {
                if (started < Math.Max(MaxAttempts, addresses.Length))
                {
                    pending.Add(ConnectOnceAsync(new(addresses[started++ % addresses.Length], server.Port), race.Token));
                }

                await Task.WhenAny([.. pending, Task.Delay(AttemptDelay, race.Token)]);
                token.ThrowIfCancellationRequested();
                if (pending.Find(attempt => attempt.IsCompleted) is not { } ended)
                {
                    continue;
                }

                pending.Remove(ended);
                if (ended.Exception is null || (pending.Count == 0 && started >= addresses.Length))
                {
                    return new NetworkStream(await ended, ownsSocket: true);
                }
            }
        }
        finally
        {
            await race.CancelAsync();
            await Task.WhenAll(pending.Select(CloseAsync));
        }
    }

    private static async Task<Socket> ConnectOnceAsync(IPEndPoint server, CancellationToken token)
    {
        Socket socket = await StreamSocket.ConnectAsync(server, token);
        socket.SetRawSocketOption((int)SocketOptionLevel.Tcp, UserTimeout, BitConverter.GetBytes(UserTimeoutMilliseconds));
        return socket;
    }

    /// <summary>Disposes the result of an attempt that has lost its race.</summary>
    public static async Task CloseAsync<T>(Task<T> attempt)
        where T : IDisposable
    {
        await ((Task)attempt).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (attempt.IsCompletedSuccessfully)
        {
            (await attempt).Dispose();
        }
    }
}
