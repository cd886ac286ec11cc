using System.Security.Cryptography.X509Certificates;

namespace Colo.Nbd.Server;

/// <param name="Address">For logs and status only. It does not identify the client.</param>
public sealed record NbdPeer(string Address, bool IsTls = false, X509Certificate2? Certificate = null)
{
    public const string UnixAddress = "unix";

    /// <summary>The answer of <see cref="NbdServerOptions.IdentifyProcess"/>, or null.</summary>
    public string? Process { get; init; }

    public string? TlsSubject => Certificate?.Subject;

    public override string ToString() => Certificate is null ? Address : $"{Address} ({TlsSubject})";
}

/// <param name="Id">Unique within the process.</param>
/// <param name="Since">The end of the handshake.</param>
public sealed record NbdConnectionInfo(long Id, NbdPeer Peer, DateTimeOffset Since);
