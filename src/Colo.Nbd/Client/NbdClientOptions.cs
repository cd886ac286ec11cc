using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Nbd.Client;

public sealed record NbdClientOptions
{
    public required NbdEndpoint Endpoint { get; init; }

    /// <summary>Required for a TLS endpoint.</summary>
    public NbdTlsClientOptions? Tls { get; init; }

    /// <summary>Maximum number of requests in flight, 1 to 4096. Further requests are queued.</summary>
    public int MaxInFlight { get; init; } = 128;

    /// <summary>Maximum number of queued requests. Further requests fail with <c>OutOfMemory</c>.</summary>
    public int MaxWaiting { get; init; } = 65536;

    /// <summary>Larger reads and writes are split. The server's limit also applies.</summary>
    public int MaxPayloadBytes { get; init; } = NbdLimits.MaxPayloadBytes;

    /// <summary>
    /// Payloads up to this size are copied, so that a batch needs one send. Larger ones are sent from the caller's buffer.
    /// </summary>
    public int CoalesceBytes { get; init; } = 32 << 10;

    public int ReceiveBufferBytes { get; init; } = 1 << 20;

    /// <summary>Maximum time to poll for a reply before sleeping (see <see cref="AdaptivePoll"/>). Zero disables polling.</summary>
    public TimeSpan BusyPoll { get; init; } = TimeSpan.FromMicroseconds(200);

    public bool RequestStructuredReplies { get; init; } = true;

    public bool RequestExtendedHeaders { get; init; } = true;

    public bool RequestBaseAllocation { get; init; } = true;

    public bool RequestCheckpoint { get; init; }

    /// <summary>The client closes the connection if a reply takes longer than this. Null means no timeout.</summary>
    public TimeSpan? RequestTimeout { get; init; }

    /// <summary>TCP keepalive timeout, at least 2 s. Null uses the kernel's default of hours.</summary>
    public TimeSpan? PeerSilence { get; init; }

    /// <summary>Covers connecting, TLS and negotiation.</summary>
    public TimeSpan HandshakeTimeout { get; init; } = NbdLimits.HandshakeTimeout;

    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILogger Logger { get; init; } = NullLogger.Instance;

    /// <summary>
    /// Replaces the socket, for the simulator. Throws IOException if the endpoint is unreachable. Disposing the stream from any thread
    /// must end a blocked read.
    /// </summary>
    public Func<NbdEndpoint, Stream>? Dial { get; init; }

    internal ConnectionThreads Threads { get; init; } = ConnectionThreads.System;

    internal void Validate()
    {
        ArgumentNullException.ThrowIfNull(Endpoint);
        CheckRange(MaxInFlight, 1, 4096, nameof(MaxInFlight));
        CheckRange(MaxWaiting, 0, int.MaxValue, nameof(MaxWaiting));
        CheckRange(MaxPayloadBytes, 64 << 10, NbdLimits.MaxPayloadBytes, nameof(MaxPayloadBytes));
        CheckRange(CoalesceBytes, 0, 1 << 20, nameof(CoalesceBytes));
        CheckRange(ReceiveBufferBytes, 16 << 10, 64 << 20, nameof(ReceiveBufferBytes));
        if (RequestTimeout <= TimeSpan.Zero || HandshakeTimeout <= TimeSpan.Zero || BusyPoll < TimeSpan.Zero)
        {
            throw new ArgumentException(
                $"{nameof(RequestTimeout)} and {nameof(HandshakeTimeout)} must be positive, {nameof(BusyPoll)} not negative");
        }

        if (PeerSilence < TcpKeepAlive.Shortest)
        {
            throw new ArgumentException($"{nameof(PeerSilence)} must be {TcpKeepAlive.Shortest.TotalSeconds} s or more");
        }
    }

    private static void CheckRange(int value, int minimum, int maximum, string name)
    {
        if (value < minimum || value > maximum)
        {
            throw new ArgumentOutOfRangeException(name, value, $"{name} must be from {minimum} to {maximum}");
        }
    }
}

/// <summary>The client trusts only the given authorities, never the system's certificate store.</summary>
public sealed record NbdTlsClientOptions
{
    public required X509Certificate2Collection TrustedAuthorities { get; init; }

    public X509Certificate2? ClientCertificate { get; init; }

    public X509Certificate2Collection? Intermediates { get; init; }

    /// <summary>Expected name in the server's certificate. Defaults to the endpoint's host, or "localhost" for a unix socket.</summary>
    public string? ServerName { get; init; }

    public bool VerifyServerName { get; init; } = true;

    /// <summary>Replaces the name check after the chain is validated. Returns the reason for a rejection, or null.</summary>
    public Func<X509Certificate2, string?>? ServerRefusal { get; init; }
}
