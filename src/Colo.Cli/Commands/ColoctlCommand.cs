using System.CommandLine;
using Colo.Cli.Cluster;
using Colo.Cli.Doctor;
using Colo.Cli.Local;
using Colo.Cli.Nodes;
using Colo.Cli.Reports;
using Colo.Cli.Restores;
using Colo.Cli.Site;
using Colo.Cli.Snapshots;
using Colo.Cli.Ui;
using Colo.Contracts;

namespace Colo.Cli.Commands;

internal static class ColoctlCommand
{
    private const string Purpose =
        """
        Replicated disks for pods and virtual machines.

        Exit codes:
          0  success
          1  failed or refused
          2  invalid command line, or no such volume
          3  timed out
          4  no cluster, CRD, operator or local control loop was found
          5  verify found differences and repaired them
          6  doctor could not run every check
          7  site shutdown has cut a guest's power, or left a volume out of sync
        """;

    private const string TraceVariable = "COLOCTL_TRACE";

    public static ParserConfiguration Syntax { get; } = new() { ResponseFileTokenReplacer = ArgumentFiles.TryExpand };

    public static async Task<int> RunAsync(string[] args)
    {
        try
        {
            return await ParseAndInvokeAsync(args);
        }
        catch (OperationCanceledException)
        {
            return ExitCode.Failed;
        }
        catch (Exception e)
        {
            // The output of the background control loop is its log.
            bool traces = args is ["local", "control", ..] || Environment.GetEnvironmentVariable(TraceVariable) == "1";
            string message = e is CommandException or IOException or UnauthorizedAccessException ? e.Message
                : traces ? e.ToString()
                : $"unexpected error: {Cause.Of(e)} (set {TraceVariable}=1 for details)";
            await Console.Error.WriteLineAsync($"{CalledAs.Command}: {Printable.Of(message)}");
            return (e as CommandException)?.Code ?? ExitCode.Failed;
        }
    }

    private static async Task<int> ParseAndInvokeAsync(string[] args)
    {
        RootCommand root = Create();
        if (CalledAs.PluginCompletion)
        {
            return CompletionCommand.Answer(root, args);
        }

        if (args is [CompletionCommand.CallBack, ..])
        {
            return CompletionCommand.Answer(root, args[1..]);
        }

        ParseResult parsed = root.Parse(args, Syntax);
        if (SyntaxErrors.Of(parsed) is [_, ..] errors)
        {
            foreach (string message in errors)
            {
                await Console.Error.WriteLineAsync($"{CalledAs.Command}: {message}");
            }

            await Console.Error.WriteLineAsync($"{CalledAs.Command}: run with --help for usage");
            return ExitCode.Usage;
        }

        return await parsed.InvokeAsync(new InvocationConfiguration
        {
            EnableDefaultExceptionHandler = false,

            // After Ctrl-C, restoring the screen and closing watches can be slow on a busy machine.
            ProcessTerminationTimeout = TimeSpan.FromSeconds(10),
        });
    }

    public static RootCommand Create()
    {
        RootCommand root = new(Purpose)
        {
            ClusterStatusCommand.Create(),
            UiCommand.OnCluster(),
            ClusterRequestCommands.Checkpoint(),
            ClusterRequestCommands.SwitchOver(),
            ClusterRequestCommands.FailOver(),
            ClusterRequestCommands.Resync(),
            ClusterRequestCommands.Verify(),
            ClusterSnapshotCommands.Create(),
            ClusterBackupCommands.Create(),
            EventsCommand.Create(),
            NodesCommand.Create(),
            EvacuateCommand.Create(),
            SiteCommands.Create(),
            OrphansCommand.Create(),
            AdoptCommand.Create(),
            DoctorCommand.Create(),
            ReportCommand.Create(),
            ClusterVmCommands.Create(),
            Local(),
            CompletionCommand.Create(),
        };
        root.HelpName = CalledAs.Command;
        foreach (Option option in ClusterOptions.Everywhere)
        {
            root.Options.Add(option);
        }

        return root;
    }

    private static Command Local()
    {
        Command local = new("local",
            """
            Run replicated volumes and VMs on one machine, without Kubernetes.

            Exit codes: 0 success, 1 failed or refused, 2 invalid input, 3 timed out, 4 not running, 5 verify repaired differences.
            """)
        {
            UpCommand.Create(),
            StatusCommand.Create(),
            UiCommand.Local(),
            RequestCommands.Checkpoint(),
            RequestCommands.SwitchOver(),
            RequestCommands.FailOver(),
            RequestCommands.Resync(),
            RequestCommands.Verify(),
            RequestCommands.Wait(),
            LocalSnapshotCommands.Create(),
            LocalBackupCommands.Create(),
            AgentCommands.List(),
            AgentCommands.Start(),
            AgentCommands.Stop(),
            AgentCommands.Logs(),
            AgentCommands.Control(),
            DownCommand.Create(),
            VmCommands.Create(),
        };
        local.Options.Add(CommonOptions.Dir);
        return local;
    }
}
