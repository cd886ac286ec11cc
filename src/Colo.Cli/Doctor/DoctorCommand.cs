using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

internal static class DoctorCommand
{
    public static Command Create()
    {
        Command command = new("doctor", "Check the installation and its nodes, and say what to do")
        {
            Documents.Format, NodeClient.OperatorNamespace,
        };
        return Mode.ClusterReading(command, RunAsync);
    }

    /// <summary>Ignores the context's namespace, which is usually that of a workload.</summary>
    public static string? NamespaceOf(ParseResult parsed) =>
        (parsed.GetValue(NodeClient.OperatorNamespace) ?? parsed.GetValue(ClusterOptions.Namespace)) is { Length: > 0 } name ? name : null;

    private static async Task<int> RunAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        InstalledObjects installation = await InstalledObjects.ReadAsync(cluster, NamespaceOf(parsed), token);
        Diagnosis diagnosis = await Diagnosis.OfAsync(cluster, installation, token);
        OutputFormat? format = parsed.GetValue(Documents.Format);
        if (!Documents.TryWrite(format, diagnosis))
        {
            Console.Write(DiagnosisText.Of(diagnosis, format == OutputFormat.Wide));
        }

        return diagnosis.Result switch
        {
            _ when installation.IsAbsent => ExitCode.NotRunning,
            CheckResult.Problem => ExitCode.Failed,
            CheckResult.NotChecked => ExitCode.NotChecked,
            _ => ExitCode.Ok,
        };
    }
}
