using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Nbd.Client;

/// <summary>Everything one client connection is made from. Immutable; checked before anything is opened.</summary>
public sealed record NbdClientOptions
{
    public required NbdEndpoint Endpoint { get; init; }

    /// <summary>Needed where the endpoint uses TLS, unless its URI names a directory of certificates.</summary>
    public NbdTlsClientOptions? Tls { get; init; }

    /// <summary>Requests on the wire at a time, 1 to 4096. More wait, in order, without blocking a thread.</summary>
    public int MaxInFlight { get; init; } = 128;

    /// <summary>Requests that may wait for a place on the wire; one more answers <c>OutOfMemory</c>.</summary>
    public int MaxWaiting { get; init; } = 65536;

    /// <summary>The largest read or write payload of one request, before the server's own limit cuts it further.</summary>
    public int MaxPayloadBytes { get; init; } = NbdLimits.MaxPayloadBytes;

    /// <summary>A payload up to this size is copied behind its header, so that a burst is one send; a larger one is sent in
    /// place. 0 to 1 MiB.</summary>
    public int CoalesceBytes { get; init; } = 32 << 10;

    /// <summary>Replies are received into a buffer of this size; 16 KiB to 64 MiB.</summary>
    public int ReceiveBufferBytes { get; init; } = 1 << 20;

    /// <summary>The longest wait for a reply that the receive thread polls through, giving way between two looks, instead of sleeping,
    /// where its last wait was that short. A wake-up costs more than a reply from a near peer takes. Zero: always sleep.</summary>
    public TimeSpan BusyPoll { get; init; } = TimeSpan.FromMicroseconds(200);

    public bool RequestStructuredReplies { get; init; } = true;

    public bool RequestExtendedHeaders { get; init; } = true;

    /// <summary>base:allocation, for <c>GetExtentsAsync</c>.</summary>
    public bool RequestBaseAllocation { get; init; } = true;

    /// <summary>colo:checkpoint, for <see cref="NbdClientDevice.CheckpointAsync"/>.</summary>
    public bool RequestCheckpoint { get; init; }

    /// <summary>A request this old without its reply means that the connection is lost; null: a slow server may take for ever.</summary>
    public TimeSpan? RequestTimeout { get; init; }

    /// <summary>If the server's machine gives no sign of life for so long, the connection is lost, also while nothing is sent; 2 s or more.
    /// Null: the kernel notices after hours. TCP only.</summary>
    public TimeSpan? PeerSilence { get; init; }

    /// <summary>Connect, TLS and negotiation together.</summary>
    public TimeSpan HandshakeTimeout { get; init; } = NbdLimits.HandshakeTimeout;

    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILogger Logger { get; init; } = NullLogger.Instance;

    /// <summary>Makes the connection, in place of a socket. Its stream is read by one thread and written by one at a time; disposing it, from
    /// any thread, ends a read that waits. An IOException: nobody is there.</summary>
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

        if (PeerSilence < TcpSilence.Shortest)
        {
            throw new ArgumentException($"{nameof(PeerSilence)} must be {TcpSilence.Shortest.TotalSeconds} s or more");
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

/// <summary>How the client proves who it is, and whom it trusts: only the given authorities, never the machine's store.</summary>
public sealed record NbdTlsClientOptions
{
    /// <summary>The authorities a server's certificate must chain to.</summary>
    public required X509Certificate2Collection TrustedAuthorities { get; init; }

    /// <summary>With its private key; null where the server asks for none.</summary>
    public X509Certificate2? ClientCertificate { get; init; }

    /// <summary>Sent along with <see cref="ClientCertificate"/>.</summary>
    public X509Certificate2Collection? Intermediates { get; init; }

    /// <summary>The name the server's certificate must carry; null: the endpoint's host ("localhost" for a unix socket).</summary>
    public string? ServerName { get; init; }

    /// <summary>Off: any name will do as long as the chain is right (one authority a cluster, nodes by address).</summary>
    public bool VerifyServerName { get; init; } = true;

    /// <summary>Where set, asked once the chain is right and in place of the name: null, or why this is not the server that was meant.</summary>
    public Func<X509Certificate2, string?>? ServerRefusal { get; init; }

    /// <summary>Reads ca-cert.pem and, where present, client-cert.pem with client-key.pem: the names QEMU and libnbd use.</summary>
    public static NbdTlsClientOptions FromDirectory(string directory)
    {
        X509Certificate2Collection authorities = [];
        authorities.ImportFromPemFile(Path.Combine(directory, "ca-cert.pem"));
        string certificate = Path.Combine(directory, "client-cert.pem");
        return new NbdTlsClientOptions
        {
            TrustedAuthorities = authorities,
            ClientCertificate = File.Exists(certificate)
                ? X509Certificate2.CreateFromPemFile(certificate, Path.Combine(directory, "client-key.pem"))
                : null,
        };
    }
}
