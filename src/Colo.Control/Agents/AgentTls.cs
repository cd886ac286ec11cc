using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Mutual TLS to agents. An agent must present a certificate that the CA issued for its node (<see cref="CertificateNames"/>). Addresses
/// are not checked, because they change.
/// </summary>
/// <param name="Own">
/// This program's certificate and the authorities that it trusts. Called for each handshake, so that a renewed certificate needs no
/// restart.
/// </param>
public sealed record AgentTls(Func<CertificateSet> Own)
{
    /// <summary>An agent's certificate must have one of these DNS names, optionally prefixed with its node. * allows any name.</summary>
    public IReadOnlyCollection<string> AgentNames { get; init; } = [CertificateNames.Agent];

    public bool NodeNamesRequired { get; init; }

    public SslClientAuthenticationOptions For(string node) => Mutual(Own, (presented, sentAlong) => Refusal(presented, sentAlong, node));

    /// <param name="refusalOf">Gets the server's certificate and those sent along. Returns why they are refused, or null.</param>
    public static SslClientAuthenticationOptions Mutual(
        Func<CertificateSet> own, Func<X509Certificate2?, X509Certificate2Collection?, string?> refusalOf) => new()
    {
        CertificateChainPolicy = CertificateSet.OfflinePolicy(),
        LocalCertificateSelectionCallback = (_, _, _, _, _) => own().Leaf,

        // Throw instead of returning false, so that the reason reaches the user.
        RemoteCertificateValidationCallback = (_, presented, sent, _) =>
            refusalOf(presented as X509Certificate2, sent?.ChainPolicy.ExtraStore) is { } refusal
                ? throw new CertificateRefusedException(refusal)
                : true,
    };

    /// <summary>
    /// The reason that agents will reject this program's certificate, or null. It is diagnosed here, because an agent only closes the
    /// connection.
    /// </summary>
    public string? OwnFault()
    {
        CertificateSet own = Own();
        return own.Distrust(own.Leaf) is { } fault ? $"this program's own certificate ({own.Leaf.Subject}) is {fault}" : null;
    }

    private string? Refusal(X509Certificate2? presented, X509Certificate2Collection? sentAlong, string node)
    {
        if (presented is null)
        {
            return "the agent presents no certificate";
        }

        string who = $"the agent's certificate ({presented.Subject})";
        return Own().Distrust(presented, sentAlong) is { } fault ? $"{who} is {fault}"
            : CertificateNames.Refusal(
                presented, AgentNames, node, NodeNamesRequired) is { } refusal ? $"{who} is not for {node}: {refusal}"
            : null;
    }
}
