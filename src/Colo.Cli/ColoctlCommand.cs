using System.CommandLine;
using Colo.Cli.Backups;
using Colo.Cli.Doctor;
using Colo.Cli.Imports;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Cli.Nodes;
using Colo.Cli.Reports;
using Colo.Cli.Restores;
using Colo.Cli.Setup;
using Colo.Cli.Shell;
using Colo.Cli.Site;
using Colo.Cli.Snapshots;
using Colo.Cli.Standbys;
using Colo.Cli.Ui;
using Colo.Cli.Uploads;
using Colo.Cli.VmAccess;
using Colo.Cli.Vms;
using Colo.Cli.VmSnapshots;
using Colo.Cli.Volumes;
using Colo.Contracts;

namespace Colo.Cli;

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
            RootCommand root = Create();
            if (CalledAs.PluginCompletion || args is [CompletionCommand.CallBack, ..])
            {
                return CompletionCommand.Answer(root, CalledAs.PluginCompletion ? args : args[1..]);
            }

            ParseResult parsed = root.Parse(args, Syntax);
            (QuotedCommands.Selection, QuotedCommands.Namespace) = parsed.Errors.Count > 0 ? ([], null)
                : parsed.GetResult(LocalOptions.Dir) is { Implicit: false } ? ([$"--dir={parsed.Layout().Root}"], null)
                : (parsed.SameCluster(), parsed.GetValue(ClusterOptions.Namespace));
            return await InvokeAsync(parsed);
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
            await Console.Error.WriteLineAsync($"{CalledAs.Command}: {Printable.Of(QuotedCommands.Complete(message))}");
            return (e as CommandException)?.Code ?? ExitCode.Failed;
        }
    }

    private static async Task<int> InvokeAsync(ParseResult parsed)
    {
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
        RootCommand root = new(Purpose) { HelpName = CalledAs.Command };
        Add(root, Shared(Mode.Cluster));
        Add(root, [NodesCommand.Create(), EvacuateCommand.Create(), SiteCommands.Create(), OrphansCommand.Create(), AdoptCommand.Create()]);
        Add(root, [StandbyCommands.Create(), DoctorCommand.Create(), ReportCommand.Create(), Local(), CompletionCommand.Create()]);
        foreach (Option option in ClusterOptions.Everywhere)
        {
            root.Options.Add(option);
        }

        Refusals.AddTo(root);
        return root;
    }

    /// <summary>The commands of both modes. <see cref="Refusals"/> lists all others.</summary>
    private static Command[] Shared(Mode mode) =>
    [
        StatusCommand.Create(mode),
        UiCommand.Create(mode),
        RequestCommands.Checkpoint(mode),
        RequestCommands.SwitchOver(mode),
        RequestCommands.FailOver(mode),
        RequestCommands.Resync(mode),
        RequestCommands.Verify(mode),
        GrowCommand.Create(mode),
        WaitCommand.Create(mode),
        EventsCommand.Create(mode),
        UploadCommand.Create(mode),
        SnapshotCommands.Create(mode),
        BackupCommands.Create(mode),
        Vm(mode),
    ];

    private static Command Vm(Mode mode)
    {
        Command vm = new("vm", "Show and control ProtectedVirtualMachines");
        Add(vm, [.. VmCommands.Create(mode), .. AccessCommands.Create(mode)]);
        Add(vm, [ImportCommands.Import(mode), ImportCommands.Create(mode)]);
        Add(vm, [VmSnapshotCommand.Create(mode), VmRevertCommand.Create(mode)]);
        Add(vm, [VmRestoreCommands.Create(mode, isClone: false), VmRestoreCommands.Create(mode, isClone: true)]);
        Add(vm, mode.IsLocal ? [UpCommand.Create(), AgentCommands.KillNode(), VmCommands.Stop(mode, new("down", "The same as stop"))] : []);
        return vm;
    }

    private static Command Local()
    {
        Command local = new("local",
            """
            Run replicated volumes and VMs on one machine, without Kubernetes.

            Exit codes: 0 success, 1 failed or refused, 2 invalid input, 3 timed out, 4 not running, 5 verify repaired differences.
            """)
        {
            LocalOptions.Dir,
        };
        Add(local, [UpCommand.Create(), .. Shared(Mode.Local), .. AgentCommands.Create(), DownCommand.Create()]);
        return local;
    }

    private static void Add(Command parent, Command[] commands) => Array.ForEach(commands, parent.Add);
}
