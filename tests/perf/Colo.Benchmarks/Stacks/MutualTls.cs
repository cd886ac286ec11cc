using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Tls;

namespace Colo.Benchmarks.Stacks;

/// <summary>The arguments that give agents, operator and colo-backup their certificates.</summary>
internal sealed record MutualTls(
    IReadOnlyList<string> AgentArguments, IReadOnlyList<string> OperatorArguments, IReadOnlyList<string> BackupArguments)
{
    public static async Task<MutualTls> CreateAsync(StackPlace place)
    {
        using TestAuthority authority = new("bench");
        return new(
            await IssueAsync(TestAuthority.AgentName),
            await IssueAsync(TestAuthority.OperatorName),
            await IssueAsync(CertificateNames.Backup));

        async Task<string[]> IssueAsync(string name)
        {
            await authority.MountAsync(place.File(name), name);
            return ["--tls-directory", place.File(name)];
        }
    }

    /// <summary>Throws unless the agent's replication port demands TLS.</summary>
    public static async Task CheckRequiredAsync(string address)
    {
        ToolResult plain = await Tool.RunAsync("qemu-img", "info", $"nbd://{address}/any");
        if (plain.ExitCode == 0 || !plain.Error.Contains("TLS", StringComparison.Ordinal))
        {
            throw new InvalidOperationException($"the agent at {address} does not require TLS: {plain.Error}");
        }
    }
}
