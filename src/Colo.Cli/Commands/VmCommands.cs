using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Local;
using Colo.Cli.Status;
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
        Console(),
        Request(VmRequest.Failover, "Move the VM to the other node. In mode Restart, the guest shuts down and boots there"),
        Request(VmRequest.TestFailover, "Kill the VM's QEMU, and wait until the VM runs on the other node"),
        KillNode(),
        Down(),
    };

    /// <summary>Prints each change of a message. Throws after the timeout.</summary>
    /// <param name="name">Null means all VMs.</param>
    public static async Task<IReadOnlyList<ProtectedVirtualMachine>> WaitAsync(
        LocalLayout layout, string? name, Func<ProtectedVirtualMachine, bool> isDone, TimeSpan timeout, CancellationToken token)
    {
        Dictionary<string, string> printed = new(StringComparer.Ordinal);
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            IReadOnlyList<ProtectedVirtualMachine> vms = await SendAsync(layout, new("vm-status", name), token);
            foreach (ProtectedVirtualMachine vm in vms.Where(vm => printed.GetValueOrDefault(vm.Metadata.Name) != vm.Status!.Message))
            {
                printed[vm.Metadata.Name] = vm.Status!.Message;
                await System.Console.Error.WriteLineAsync(Printable.Of($"{vm.Metadata.Name}: {vm.Status.Message}"));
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
        vm.Spec.Running ? vm.Status is { Phase: VmPhase.Protected } or { Reason: "Suspended" } : vm.Status!.Phase == VmPhase.Stopped;

    private static Command Status()
    {
        Argument<string?> name = Name();
        Option<OutputFormat?> output = CommonOptions.Choice<OutputFormat>("Output format (default: text)", "--output", "-o");
        Command command = new("status", "Show the VMs") { name, output };
        command.SetAction(async (parsed, token) =>
        {
            IReadOnlyList<ProtectedVirtualMachine> vms = await SendAsync(parsed.Layout(), new("vm-status", parsed.GetValue(name)), token);
            object shown = vms is [var one] ? one : vms;
            System.Console.Write(parsed.GetValue(output) switch
            {
                OutputFormat.Json => VolumeDocument.ToJson(shown) + "\n",
                OutputFormat.Yaml => VolumeDocument.ToYaml(shown),
                _ => vms.Count == 0 ? "There is no VM.\n" : VmStatusView.Of(vms),
            });
        });
        return command;
    }

    private static Command Console()
    {
        Argument<string?> name = Name();
        Command command = new("console", "Connect to the guest's serial port. Ctrl-] leaves") { name };
        command.SetAction(async (parsed, token) =>
        {
            ProtectedVirtualMachine vm = (await SendAsync(parsed.Layout(), new("vm-find", parsed.GetValue(name)), token))[0];
            VmInstance primary = vm.Status!.Record.Primary ?? throw new CommandException(ExitCode.Failed, vm.Status.Message);
            string directory = new VmProcesses(parsed.Layout(), primary.Node, vm.Metadata.Uid!, primary.Token).Files.Qemu;
            using Process console = Process.Start(ProgramPath.VmKeeper(), ["console", directory]);
            await console.WaitForExitAsync(token);
            return console.ExitCode;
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
            System.Console.WriteLine(record.LastFailover is { } done && done.StartTime >= request.Time
                ? $"{found} has {VmStatusView.Describe(done)}"
                : throw new CommandException(ExitCode.Failed, record.LastRequest!.Outcome == RequestOutcome.Refused
                    ? $"refused: {record.LastRequest.Message}"
                    : $"the {verb} was given up: {record.SecondaryFailure?.Message}"));
        });
        return command;
    }

    private static Command KillNode()
    {
        Argument<string> node = new("node") { Description = "node-a or node-b" };
        Command command =
            new("kill-node", "Kill a node's agent and VMs at once. `coloctl local start-agent` brings the node back") { node };
        command.SetAction((parsed, _) =>
        {
            (LocalLayout layout, LocalState state, AgentProcess agent) = AgentCommands.Find(parsed, parsed.GetValue(node)!);
            agent.KillWithVms(state);
            System.Console.WriteLine($"{agent.Node} is dead");
            return Task.CompletedTask;
        });
        return command;
    }

    private static Command Down()
    {
        Argument<string?> name = Name();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait until the VM has stopped", 90);
        Command command = new("down", "Shut the guest down. Its volumes stay, and `up -f` boots it again") { name, timeout };
        command.SetAction(async (parsed, token) =>
        {
            string found = (await SendAsync(parsed.Layout(), new("vm-stop", parsed.GetValue(name)), token))[0].Metadata.Name;
            await WaitAsync(parsed.Layout(), found, IsAsSpecified, parsed.GetValue(timeout), token);
        });
        return command;
    }

    private static Argument<string?> Name() =>
        new("vm") { Description = "Name of the VM (optional if there is only one)", Arity = ArgumentArity.ZeroOrOne };

    private static async Task<IReadOnlyList<ProtectedVirtualMachine>> SendAsync(
        LocalLayout layout, ControlRequest request, CancellationToken token) =>
        await new ControlClient(layout).SendAsync(request, token) is var reply && reply.Done
            ? reply.Vms
            : throw new CommandException(ExitCode.Usage, reply.Message);
}
