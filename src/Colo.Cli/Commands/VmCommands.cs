using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Cluster;
using Colo.Cli.Local;
using Colo.Cli.Status;
using Colo.Cli.VmAccess;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Commands;

/// <summary>`coloctl local vm`.</summary>
internal static class VmCommands
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    public static Command Create() => new("vm", "Run protected VMs on the two local nodes")
    {
        UpCommand.Create(),
        Status(),
        Power("start", "Boot the VM, and wait until it runs", "vm-start", vm => VmChange.Start(vm, DateTimeOffset.UtcNow)),
        Power("stop", "Shut the guest down. Its volumes stay", "vm-stop", VmChange.Stop),
        Power(VmRequest.Restart, "Shut the guest down, and boot it again", "vm-request", vm => VmChange.Restart(vm, DateTimeOffset.UtcNow)),
        LocalAccessCommands.SerialConsole(Name()),
        LocalAccessCommands.Vnc(Name()),
        LocalAccessCommands.Ssh(),
        MigrateOptions.AddTo(Power(VmRequest.Migrate, MigrateOptions.Description, "vm-request", MigrateOptions.ChangeOf)),
        Request(VmRequest.Failover, "Move the VM to the other node. In mode Restart, the guest shuts down and boots there"),
        Request(VmRequest.TestFailover, "Kill the VM's QEMU, and wait until the VM runs on the other node"),
        LocalVmSnapshotCommands.Take(Name()),
        LocalVmSnapshotCommands.Revert(),
        LocalVmRestoreCommands.Create(isClone: false),
        LocalVmRestoreCommands.Create(isClone: true),
        KillNode(),
        Power("down", "The same as stop", "vm-stop", VmChange.Stop),
    };

    /// <summary>Prints each change of a message. Throws after the timeout.</summary>
    /// <param name="name">Null means all VMs.</param>
    public static async Task<IReadOnlyList<ProtectedVirtualMachine>> WaitAsync(
        LocalLayout layout, string? name, Func<ProtectedVirtualMachine, bool> isDone, TimeSpan timeout, CancellationToken token)
    {
        using VmProgress progress = VmProgress.OnStandardError();
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            IReadOnlyList<ProtectedVirtualMachine> vms = await SendAsync(layout, new("vm-status", name), token);
            foreach (ProtectedVirtualMachine vm in vms)
            {
                progress.Show(vm.Metadata.Name, vm.Status!);
            }

            if (vms.All(isDone))
            {
                return vms;
            }

            if (Stopwatch.GetElapsedTime(start) > timeout)
            {
                throw new CommandException(ExitCode.TimedOut,
                    $"not done after {new Duration(timeout)}. It continues in the background: coloctl local vm status --dir {layout.Root}");
            }
        }
    }

    public static bool IsAsSpecified(ProtectedVirtualMachine vm) =>
        vm.ShouldRun
            ? vm.Status?.Phase == VmPhase.Protected || vm.Status?.Conditions.Any(condition => condition.Reason == "Suspended") == true
            : vm.Status!.Phase == VmPhase.Stopped;

    private static Command Status()
    {
        Argument<string?> name = Name();
        Option<OutputFormat?> output = CommonOptions.Choice<OutputFormat>("Output format (default: text)", "--output", "-o");
        Command command = new("status", "Show the VMs") { name, output };
        command.SetAction(async (parsed, token) =>
        {
            IReadOnlyList<ProtectedVirtualMachine> vms = await SendAsync(parsed.Layout(), new("vm-status", parsed.GetValue(name)), token);
            object shown = vms is [var one] ? one : vms;
            Console.Write(parsed.GetValue(output) switch
            {
                OutputFormat.Json => VolumeDocument.ToJson(shown) + "\n",
                OutputFormat.Yaml => VolumeDocument.ToYaml(shown),
                _ => vms.Count == 0 ? "There is no VM.\n" : VmStatusView.Of(vms),
            });
        });
        return command;
    }

    private static Command Request(string verb, string description)
    {
        Argument<string?> name = Name();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait until the VM runs on the other node", 120);
        Command command = new(verb, description) { name, timeout };
        command.SetAction(async (parsed, token) =>
        {
            VmRequest request = new(verb, DateTimeOffset.UtcNow);
            string found = (await SendAsync(parsed.Layout(), new("vm-request", parsed.GetValue(name)) { VmRequest = request }, token))[0]
                .Metadata.Name;
            VmRecord record = (await WaitAsync(
                parsed.Layout(), found, vm => vm.Status!.Record is { Failover: null } now && now.LastRequest?.Time == request.Time,
                parsed.GetValue(timeout), token))[0].Status!.Record;
            Console.WriteLine(record.LastFailover is { } done && done.StartTime >= request.Time
                ? $"{found} has {VmStatusView.Describe(done)}"
                : throw new CommandException(ExitCode.Failed, record.LastRequest!.Outcome == RequestOutcome.Refused
                    ? $"refused: {record.LastRequest.Message}"
                    : $"the {verb} was given up: {record.SecondaryFailure?.Message}"));
        });
        return command;
    }

    private static Command KillNode()
    {
        Argument<string> node = new("node") { Description = "Either node-a or node-b" };
        Command command =
            new("kill-node", "Kill a node's agent and VMs at once. `coloctl local start-agent` brings the node back") { node };
        command.SetAction((parsed, _) =>
        {
            (LocalLayout layout, LocalState state, AgentProcess agent) = AgentCommands.Find(parsed, parsed.GetValue(node)!);
            agent.KillWithVms(state);
            Console.WriteLine($"{agent.Node} is dead");
            return Task.CompletedTask;
        });
        return command;
    }

    private static Command Power(string verb, string description, string controlVerb, Func<ProtectedVirtualMachine, VmChange> makeChange) =>
        Power(verb, description, controlVerb, (_, vm) => makeChange(vm));

    private static Command Power(
        string verb, string description, string controlVerb, Func<ParseResult, ProtectedVirtualMachine, VmChange> makeChange)
    {
        Argument<string?> name = Name();
        Option<Duration?> timeout = new("--timeout")
        {
            Description = "How long to wait (default: enough for a shutdown and a boot, or for a migration)",
            HelpName = "30s",
            CustomParser = result => CommonOptions.ParseTimeout(result),
        };
        Command command = new(verb, description) { name, timeout };
        command.SetAction(async (parsed, token) =>
        {
            ProtectedVirtualMachine before = (await SendAsync(parsed.Layout(), new("vm-find", parsed.GetValue(name)), token))[0];
            (string found, VmChange change) = (before.Metadata.Name, makeChange(parsed, before));
            await SendAsync(parsed.Layout(), new(controlVerb, found) { VmRequest = change.Requested }, token);
            TimeSpan limit = parsed.GetValue(timeout)?.Value ?? change.Timeout;
            VmChangeResult result = change.ResultIn(
                (await WaitAsync(parsed.Layout(), found, vm => change.ResultIn(vm.Status!) is not null, limit, token))[0].Status!)!;
            string text = Printable.Of($"{change.Requested?.Verb ?? verb} of {found} {result.Text}");
            Console.WriteLine(result.IsSuccess ? text : throw new CommandException(ExitCode.Failed, text));
        });
        return command;
    }

    private static Argument<string?> Name() =>
        new("vm") { Description = "Name of the VM (optional if there is only one)", Arity = ArgumentArity.ZeroOrOne };

    internal static async Task<IReadOnlyList<ProtectedVirtualMachine>> SendAsync(
        LocalLayout layout, ControlRequest request, CancellationToken token) =>
        await new ControlClient(layout).SendAsync(request, token) is var reply && reply.Done
            ? reply.Vms
            : throw new CommandException(ExitCode.Usage, reply.Message);
}
