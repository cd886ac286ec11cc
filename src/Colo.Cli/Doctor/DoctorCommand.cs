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

    private static async Task<int> RunAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        InstalledObjects installation = await InstalledObjects.ReadAsync(cluster, NodeClient.NamespaceOf(parsed), token);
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
