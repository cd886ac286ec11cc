using System.Net;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>A TCP connection that closes if no byte moves for a time. Its calls then fail with an inner TimeoutException.</summary>
/// <remarks>
/// It reads the kernel's counters, because a write returns while megabytes still wait in the send buffer. On a slow link, the time until
/// the answer would look like silence.
/// </remarks>
internal sealed class WatchedConnection : NetworkStream
{
    /// <summary>TCP_INFO of tcp(7), and the offsets of tcpi_bytes_acked and tcpi_bytes_received in it.</summary>
    private const int TcpInfo = 11, BytesAcked = 120, BytesReceived = 128;

    /// <summary>Checks are counted instead of time, so a pause of this process is not blamed on the peer.</summary>
    private const int ChecksPerTimeout = 40;

    private readonly Timer timer;
    private long movedBytes;
    private int silentChecks;
    private volatile bool hasTimedOut;

    private WatchedConnection(Socket socket, TimeSpan timeout)
        : base(socket, ownsSocket: true) => timer = new(_ => Check(), state: null, timeout / ChecksPerTimeout, timeout / ChecksPerTimeout);

    public static async ValueTask<Stream> OpenAsync(EndPoint peer, TimeSpan timeout, CancellationToken token) =>
        new WatchedConnection(await StreamSocket.ConnectAsync(peer, token), timeout);

    /// <summary>The SDK parses listings synchronously.</summary>
    public override int Read(byte[] buffer, int offset, int count)
    {
        try
        {
            return Moved(base.Read(buffer, offset, count));
        }
        catch (Exception) when (hasTimedOut)
        {
            throw TimedOut();
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        try
        {
            return Moved(await base.ReadAsync(buffer, cancellationToken));
        }
        catch (Exception) when (hasTimedOut)
        {
            throw TimedOut();
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        try
        {
            await base.WriteAsync(buffer, cancellationToken);
            Moved(buffer.Length);
        }
        catch (Exception) when (hasTimedOut)
        {
            throw TimedOut();
        }
    }

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            timer.Dispose();
        }

        base.Dispose(disposing);
    }

    private static IOException TimedOut() => new("the connection is silent", new TimeoutException());

    /// <summary>A timeout must not look like the end of the stream, because HttpClient would repeat the request several times.</summary>
    private int Moved(int bytes)
    {
        Volatile.Write(ref silentChecks, 0);
        return hasTimedOut ? throw TimedOut() : bytes;
    }

    private void Check()
    {
        Span<byte> info = stackalloc byte[BytesReceived + sizeof(long)];
        try
        {
            Socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Completed reads and writes still count as progress.
        }

        long moved = BitConverter.ToInt64(info[BytesAcked..]) + BitConverter.ToInt64(info[BytesReceived..]);
        if (Interlocked.Exchange(ref movedBytes, moved) != moved)
        {
            Volatile.Write(ref silentChecks, 0);
        }
        else if (Interlocked.Increment(ref silentChecks) == ChecksPerTimeout)
        {
            hasTimedOut = true;
            Socket.Close(timeout: 0);
        }
    }
}
