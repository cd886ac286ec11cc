namespace Colo.Contracts;

public static class AgentCertificates
{
    public const string Signer = "colo.dev/agent";

    /// <summary>An agent is a server, and also a client of its secondaries.</summary>
    public static IReadOnlyList<string> Usages { get; } = ["digital signature", "server auth", "client auth"];

    public static string NameOf(string node) => $"{node}.{CertificateNames.Agent}";
}
