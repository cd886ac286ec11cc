using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

public sealed record NbdServerOptions
{
    public IReadOnlyList<NbdListener> Listeners { get; init; } = [];

    public NbdServerTls? Tls { get; init; }

    public TimeSpan HandshakeTimeout { get; init; } = NbdLimits.HandshakeTimeout;

    public int MaxHandshakesPerAddress { get; init; } = NbdLimits.MaxHandshakesPerAddress;

    public HandshakeLimit Handshakes { get; init; } = new();

    public ConnectionLimit Connections { get; init; } = new(NbdLimits.MaxConnections);

    /// <summary>Prevents the clients of one export from using up <see cref="Connections"/>. Null means no limit.</summary>
    public int? MaxConnectionsPerExport { get; init; }

    /// <summary>
    /// The server disconnects a client that reads nothing for this long while replies are waiting, or stops in the middle of a large write.
    /// </summary>
    public TimeSpan SendStall { get; init; } = NbdLimits.SendStall;

    /// <summary>See <see cref="AdaptivePoll"/>. The default covers the round trip of a replicated write. Zero disables polling.</summary>
    public TimeSpan BusyPoll { get; init; } = TimeSpan.FromMicroseconds(200);

    /// <summary>TCP keepalive timeout, at least 2 s. It detects a client that lost power. Null: the kernel's default of hours.</summary>
    public TimeSpan? PeerSilence { get; init; }

    /// <summary>Returns an ID for the process of a client on a unix socket, or null.</summary>
    public Func<System.Net.Sockets.Socket, string?>? IdentifyProcess { get; init; }

    /// <summary>Maximum number of pending requests per connection. Further requests wait in the socket.</summary>
    public int MaxRequestsInFlight { get; init; } = 256;

    /// <summary>Maximum payload memory per connection. Applies separately to requests and to replies.</summary>
    public long MaxBytesInFlight { get; init; } = 2L * NbdLimits.MaxPayloadBytes;

    /// <summary>The default fits a 1 MiB write with its header, so that sequential writes reuse one buffer.</summary>
    public int ReceiveBufferBytes { get; init; } = (1 << 20) + (64 << 10);

    /// <summary>Runs the connections. Listeners always use system threads.</summary>
    internal ConnectionThreads Threads { get; init; } = ConnectionThreads.System;

    internal void Validate()
    {
        Require(HandshakeTimeout > TimeSpan.Zero, nameof(HandshakeTimeout), "more than zero");
        Require(MaxHandshakesPerAddress >= 1, nameof(MaxHandshakesPerAddress), "1 or more");
        Require(MaxConnectionsPerExport is null or >= 1, nameof(MaxConnectionsPerExport), "1 or more");
        Require(SendStall > TimeSpan.Zero && SendStall <= TimeSpan.FromMinutes(30), nameof(SendStall), "more than zero, at most 30 min");
        Require(BusyPoll >= TimeSpan.Zero && BusyPoll <= TimeSpan.FromMilliseconds(10), nameof(BusyPoll), "0 to 10 ms");
        Require(PeerSilence is null || PeerSilence >= TimeSpan.FromSeconds(2), nameof(PeerSilence), "2 s or more");
        Require(MaxRequestsInFlight is >= 1 and <= 65536, nameof(MaxRequestsInFlight), "1 to 65536");
        Require(ReceiveBufferBytes is >= 4096 and <= NbdLimits.MaxPayloadBytes, nameof(ReceiveBufferBytes), "4 KiB to 32 MiB");
        long least = NbdLimits.MaxPayloadBytes + (4L * ReceiveBufferBytes);
        Require(MaxBytesInFlight >= Math.Min(least, 2L * NbdLimits.MaxPayloadBytes), nameof(MaxBytesInFlight), $"{least} or more");
    }

    private static void Require(bool holds, string key, string range)
    {
        if (!holds)
        {
            throw new ArgumentException($"NbdServerOptions.{key} must be {range}");
        }
    }
}

public enum NbdTlsMode
{
    None,

    Allowed,

    /// <summary>Everything but STARTTLS and ABORT answers ERR_TLS_REQD until TLS is on.</summary>
    Required,
}

public sealed record NbdServerTls
{
    public required NbdTlsMode Mode { get; init; }

    /// <summary>Returns the certificate with its private key. Called for each handshake, so that a renewal needs no restart.</summary>
    public required Func<X509Certificate2> Certificate { get; init; }

    public Func<X509Certificate2Collection>? Intermediates { get; init; }

    /// <summary>If set, clients must present a certificate from one of these authorities.</summary>
    public Func<X509Certificate2Collection>? ClientAuthorities { get; init; }

    /// <summary>Called on the connection's thread with the reason of each failed TLS handshake.</summary>
    public Action<NbdPeer, string>? Refused { get; init; }
}
