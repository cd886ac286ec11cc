using System.Collections.Concurrent;
using System.Security.Cryptography.X509Certificates;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Nbd.Server;

namespace Colo.Agent.Listeners;

/// <summary>
/// Authorizes peers by the DNS names in their verified certificates, see <see cref="CertificateNames"/>. Only the operator may call an
/// agent. Only the primary's agent may write to a secondary. Only a volume's guest may open it over TCP. Rejections are logged and counted.
/// A certificate is required unless TLS is off or the peer uses a unix socket, which its permissions protect.
/// </summary>
public sealed class PeerNames(AgentOptions options, TimeProvider time, ILogger<PeerNames> log)
{
    public const string Grpc = "grpc";
    public const string Replication = "replication";
    public const string Outgoing = "to-secondary";
    public const string Guest = "guest";

    private const string NoCertificate = "it presents no certificate";

    /// <summary>A peer chooses the names in its certificate, and they are logged.</summary>
    private const int MaxReasonLength = 500;

    private readonly string[] operators = [.. options.Tls.OperatorNames];
    private readonly string[] agents = [.. options.Tls.AgentNames];
    private readonly string[] guests = [.. options.Tls.GuestNames];
    private readonly PeerLogLimit limit = new(time);
    private readonly ConcurrentDictionary<string, long> refusals = new(StringComparer.Ordinal);

    public IReadOnlyDictionary<string, long> Refusals => refusals;

    /// <summary>Returns why the caller may not call the agent, or null. The certificate, if any, must already be verified.</summary>
    public string? RefusalOfOperator(X509Certificate2? certificate, bool isTcp, string address) => Report(
        certificate is not null ? CertificateNames.RefusalOfOperator(certificate, operators) : MissingIf(isTcp && options.Tls.IsEnabled),
        Grpc,
        address);

    /// <summary>Does not log or count a rejection.</summary>
    public bool IsOperator(X509Certificate2? certificate) =>
        certificate is not null && CertificateNames.RefusalOfOperator(certificate, operators) is null;

    public string? RefusalOfAgent(NbdPeer peer, string? node = null) => Report(
        peer.Certificate is not null
            ? CertificateNames.Refusal(peer.Certificate, agents, node, options.Tls.NodeNamesRequired)
            : MissingIf(options.Tls.IsEnabled),
        Replication,
        peer.Address);

    /// <summary>Returns why the peer is not the reader that a snapshot's ticket names, or null.</summary>
    public string? RefusalOfReader(NbdPeer peer, string reader) =>
        reader is ExportTicket.BackupReader && peer.Certificate is not null
            ? Report(CertificateNames.RefusalOfBackup(peer.Certificate), Replication, peer.Address)
            : RefusalOfAgent(peer, reader);

    public bool NamesNode(NbdPeer peer) => peer.Certificate is not null && CertificateNames.NamesSubject(peer.Certificate, agents);

    /// <summary>
    /// Returns why a secondary's verified certificate is not that of the node's agent, or null. The node is empty if the peer is not an
    /// agent. The caller counts the rejection.
    /// </summary>
    public string? RefusalOfSecondary(X509Certificate2 certificate, string node) =>
        CertificateNames.Refusal(certificate, agents, node.Length == 0 ? null : node, options.Tls.NodeNamesRequired);

    public string? RefusalOfGuest(NbdPeer peer, string volume) => Report(FindRefusalOfGuest(peer, volume), Guest, peer.Address);

    /// <summary>For listing exports. Does not log or count a rejection.</summary>
    public bool MayOpen(NbdPeer peer, string volume) => FindRefusalOfGuest(peer, volume) is null;

    public void Refused(string where, string peer, string reason)
    {
        refusals.AddOrUpdate(where, 1, static (_, count) => count + 1);
        if (limit.MayLog(peer, out long unlogged))
        {
            log.PeerRejected(where, peer, Printable.Of(reason, MaxReasonLength), unlogged);
        }
    }

    private static string? MissingIf(bool required) => required ? NoCertificate : null;

    private string? FindRefusalOfGuest(NbdPeer peer, string volume) =>
        peer.Certificate is not null ? CertificateNames.Refusal(peer.Certificate, guests, volume) : MissingIf(options.GuestTlsRequired);

    private string? Report(string? refusal, string where, string address)
    {
        if (refusal is not null)
        {
            Refused(where, address, refusal);
        }

        return refusal;
    }
}
