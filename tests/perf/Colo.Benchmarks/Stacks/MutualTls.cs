using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;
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

    /// <summary>Starts a colo-backup that stores in a folder of the place.</summary>
    public async Task<RunningTool> StartBackupAsync(StackPlace place, int port)
    {
        await File.WriteAllTextAsync(place.File("password"), "benchmark");
        return RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                $"--directory={Directory.CreateDirectory(place.File("target")).FullName}", $"--password-file={place.File("password")}",
                $"--grpc-listen=127.0.0.1:{port}", $"--nbd-listen=127.0.0.1:{LoopbackPort.FindFree()}", .. BackupArguments,
            ]);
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
