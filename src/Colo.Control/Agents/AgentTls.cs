using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Mutual TLS to agents: each must show a certificate of the authority, and one that is for its node (<see cref="CertificateNames"/>).
/// Addresses are not compared: agents move.
/// </summary>
/// <param name="Own">
/// This program's certificate and the authorities that it trusts. Called for each handshake, so that a renewed certificate needs no
/// restart.
/// </param>
public sealed record AgentTls(Func<CertificateSet> Own)
{
    /// <summary>DNS names of which an agent's certificate must carry one, alone or with its node's name in front; *: any.</summary>
    public IReadOnlyCollection<string> AgentNames { get; init; } = [CertificateNames.Agent];

    /// <summary>Refuses certificates that name no node.</summary>
    public bool NodeNamesRequired { get; init; }

    /// <summary>For connections to the agent of that node, and no other.</summary>
    public SslClientAuthenticationOptions For(string node) => new()
    {
        CertificateChainPolicy = CertificateSet.OfflinePolicy(),
        LocalCertificateSelectionCallback = (_, _, _, _, _) => Own().Leaf,

        // Throw instead of returning false, so that the reason reaches the user.
        RemoteCertificateValidationCallback = (_, presented, sent, _) =>
            Refusal(presented as X509Certificate2, sent?.ChainPolicy.ExtraStore, node) is { } refusal
                ? throw new AuthenticationException(refusal)
                : true,
    };

    /// <summary>Why agents will refuse this program's own certificate; null: no reason is known. An agent that
    /// refuses it only closes the connection, so its reason must be found here.</summary>
    public string? OwnFault()
    {
        CertificateSet own = Own();
        return own.Distrust(own.Leaf) is { } fault ? $"this side's own certificate ({own.Leaf.Subject}) is {fault}" : null;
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
