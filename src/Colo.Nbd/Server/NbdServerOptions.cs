using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>Fixed while the server lives; checked when it is made.</summary>
public sealed record NbdServerOptions
{
    /// <summary>May be empty: then only <see cref="NbdServer.Serve"/> brings connections.</summary>
    public IReadOnlyList<NbdListener> Listeners { get; init; } = [];

    /// <summary>Null: no TLS.</summary>
    public NbdServerTls? Tls { get; init; }

    public TimeSpan HandshakeTimeout { get; init; } = NbdLimits.HandshakeTimeout;

    /// <summary>Of one IP address, or of a unix socket.</summary>
    public int MaxHandshakesPerAddress { get; init; } = NbdLimits.MaxHandshakesPerAddress;

    /// <summary>Shared by servers of the same process.</summary>
    public HandshakeLimit Handshakes { get; init; } = new();

    /// <summary>Shared by servers of the same process. Null: only the bounds of this server count.</summary>
    public ConnectionLimit Connections { get; init; } = new(NbdLimits.MaxConnections);

    /// <summary>Connections that use one export: one client cannot take the places of the others. Null: only the server's bound.</summary>
    public int? MaxConnectionsPerExport { get; init; }

    /// <summary>A client that takes no byte of its replies for so long is cut.</summary>
    public TimeSpan SendStall { get; init; } = NbdLimits.SendStall;

    /// <summary>
    /// The longest wait that a connection polls through instead of sleeping, where its last wait was that short: a wake-up costs more than
    /// a 4 KiB request. The default covers a replicated write's whole way at depth 1. Zero: always sleep.
    /// </summary>
    public TimeSpan BusyPoll { get; init; } = TimeSpan.FromMicroseconds(200);

    /// <summary>
    /// A TCP peer from whose machine nothing was heard for about so long (half a second less to it), not even of its kernel, is gone, and
    /// its connection with it; 2 s or more. A machine without power closes nothing. Null: as the system has it, which is hours.
    /// </summary>
    public TimeSpan? PeerSilence { get; init; }

    /// <summary>Requests of one connection that the device has not answered yet; more wait in the socket.</summary>
    public int MaxRequestsInFlight { get; init; } = 256;

    /// <summary>Payload bytes that one connection may hold in memory, requests and replies each.</summary>
    public long MaxBytesInFlight { get; init; } = 2L * NbdLimits.MaxPayloadBytes;

    /// <summary>One receive; every whole request in it is served in one batch. A write of 1 MiB fits with its header, so that a stream of them
    /// stays in one buffer.</summary>
    public int ReceiveBufferBytes { get; init; } = (1 << 20) + (64 << 10);

    /// <summary>Of the connections; the accepting ones are always the system's.</summary>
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
    /// <summary>STARTTLS is refused.</summary>
    None,

    /// <summary>The client chooses.</summary>
    Allowed,

    /// <summary>Everything but STARTTLS and ABORT answers ERR_TLS_REQD until TLS is on.</summary>
    Required,
}

/// <summary>How the server proves itself and whom it believes.</summary>
public sealed record NbdServerTls
{
    public required NbdTlsMode Mode { get; init; }

    /// <summary>With its private key. Called for each handshake, so that a renewed certificate is taken up without a restart.</summary>
    public required Func<X509Certificate2> Certificate { get; init; }

    /// <summary>Sent along with <see cref="Certificate"/>: what it chains through to an authority that clients know.</summary>
    public Func<X509Certificate2Collection>? Intermediates { get; init; }

    /// <summary>Where set, a client must show a certificate that one of these authorities issued; null asks for none.</summary>
    public Func<X509Certificate2Collection>? ClientAuthorities { get; init; }

    /// <summary>Told of each TLS handshake that failed, and why; on the thread of its connection.</summary>
    public Action<NbdPeer, string>? Refused { get; init; }
}
