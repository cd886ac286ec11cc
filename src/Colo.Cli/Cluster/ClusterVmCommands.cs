using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Commands;
using Colo.Cli.Snapshots;
using Colo.Cli.Status;
using Colo.Cli.VmAccess;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Cluster;

internal static class ClusterVmCommands
{
    /// <summary>Polling needs no right to list or watch. This delays the result by less than a failover takes.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);

    private static readonly Argument<string> Vm = new("vm") { Description = "The VM's name" };

    public static Command Create() => new("vm", "Show and control ProtectedVirtualMachines")
    {
        Status(),
        Change("start", "Boot the VM, and wait until it runs", vm => VmChange.Start(vm, DateTimeOffset.UtcNow)),
        Change("stop", "Shut the guest down, and wait until the VM has stopped", VmChange.Stop),
        Change(VmRequest.Restart, "Shut the guest down, and boot it again", vm => VmChange.Restart(vm, DateTimeOffset.UtcNow)),
        VmSnapshotCommand.Create(Vm),
        VmRevertCommand.Create(),
        VmRestoreCommands.Create(isClone: false),
        VmRestoreCommands.Create(isClone: true),
        ClusterAccessCommands.SerialConsole(Vm),
        ClusterAccessCommands.Vnc(Vm),
        ClusterAccessCommands.Ssh(),
        Change("protect", "Set the mode Lockstep, and start a secondary VM", _ => VmChange.Protect()),
        Change("suspend", "Remove the secondary VM until the next protect", _ => VmChange.Suspend()),
        MigrateOptions.AddTo(Change(VmRequest.Migrate, MigrateOptions.Description, MigrateOptions.ChangeOf)),
        Change(
            VmRequest.Failover,
            "Move the VM to its other node. In mode Restart, the guest shuts down and boots there",
            vm => VmChange.Request(VmRequest.Failover, vm, DateTimeOffset.UtcNow)),
        Change(
            VmRequest.TestFailover,
            "Kill the primary VM, as the loss of its node would. In mode Restart, the guest crashes",
            vm => VmChange.Request(VmRequest.TestFailover, vm, DateTimeOffset.UtcNow)),
    };

    private static Command Status()
    {
        Argument<string?> name = new("vm") { Description = "Show only this VM", Arity = ArgumentArity.ZeroOrOne };
        Command command = new("status", "Show whether the VMs are protected, and where they run") { name, ClusterOptions.AllNamespaces };
        command.Validators.Add(result =>
        {
            if (result.IsOn(ClusterOptions.AllNamespaces) && result.GetResult(name)?.Tokens.Count > 0)
            {
                result.AddError("a name and --all-namespaces exclude each other");
            }
        });
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            VmClient client = new(cluster);
            string? scope = parsed.GetValue(ClusterOptions.AllNamespaces) ? null : cluster.Namespace;
            IReadOnlyList<ProtectedVirtualMachine> vms =
                parsed.GetValue(name) is { } one ? [await client.GetAsync(one, token)] : await client.ListAsync(scope, token);
            if (vms.Count == 0)
            {
                Console.Error.WriteLine(scope is null ? "no VMs" : $"no VMs in namespace '{scope}' (-A shows all namespaces)");
            }
            else if (await OperatorLease.WarningAsync(cluster, volumes: [], token) is { } warning)
            {
                Console.WriteLine($"{warning} No VM is protected.\n");
            }

            Console.Write(VmStatusView.Of(vms));
            return ExitCode.Ok;
        });
        return command.OnCluster();
    }

    private static Command Change(string verb, string description, Func<ProtectedVirtualMachine, VmChange> makeChange) =>
        Change(verb, description, (_, vm) => makeChange(vm));

    private static Command Change(string verb, string description, Func<ParseResult, ProtectedVirtualMachine, VmChange> makeChange)
    {
        Command command = new(verb, description) { Vm, ClusterOptions.Wait };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(ClusterOptions.ReadTimeout);
            ProtectedVirtualMachine vm = await new VmClient(cluster).GetAsync(parsed.GetValue(Vm)!, token);
            await ApplyAsync(parsed, cluster, vm, verb, makeChange(parsed, vm), parsed.GetValue(ClusterOptions.Wait), token);
            return ExitCode.Ok;
        });
        return command.OnCluster();
    }

    /// <summary>Patches the VM, and prints the result.</summary>
    public static async Task ApplyAsync(
        ParseResult parsed, ClusterConnection cluster, ProtectedVirtualMachine vm, string verb, VmChange change, bool waits,
        CancellationToken token)
    {
        VmClient client = new(cluster);
        string what = $"{change.Requested?.Verb ?? verb} of {vm.Metadata.Namespace}/{vm.Metadata.Name}";
        OperatorLease? lease = waits ? await OperatorLease.LookAsync(cluster, token) : null;
        vm = await client.PatchAsync(vm, change.MergePatch, token);
        if (lease is null)
        {
            Console.WriteLine($"{what} is requested");
            return;
        }

        TimeSpan timeout = parsed.GetValue(ClusterOptions.Timeout)?.Value ?? change.Timeout;
        if (await WaitAsync(client, vm, change, timeout, token) is not { } result)
        {
            (bool? runs, string sentence) = await lease.EvaluateAsync(token);
            throw new CommandException(
                runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
                $"{what}: no outcome within {new Duration(timeout)}, and it may still follow. "
                + $"{char.ToUpperInvariant(sentence[0])}{sentence[1..]}");
        }

        string text = Printable.Of($"{what} {result.Text}");
        Console.WriteLine(result.IsSuccess ? text : throw new CommandException(ExitCode.Failed, text));
    }

    /// <returns>Null after the timeout.</returns>
    private static async Task<VmChangeResult?> WaitAsync(
        VmClient client, ProtectedVirtualMachine patched, VmChange change, TimeSpan timeout, CancellationToken token)
    {
        using VmProgress progress = VmProgress.OnStandardError();
        for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < timeout; await Task.Delay(PollInterval, token))
        {
            ProtectedVirtualMachine vm;
            try
            {
                vm = await client.GetAsync(patched.Metadata.Name, token);
            }
            catch (CommandException e) when (e.Code == ExitCode.NotRunning)
            {
                // The server may recover before the timeout.
                continue;
            }

            if (vm.Metadata.Uid != patched.Metadata.Uid)
            {
                return new(IsSuccess: false, "failed: the VM was deleted meanwhile");
            }

            if (vm.Status is not { } status || (status.ObservedGeneration ?? 0) < patched.Metadata.Generation)
            {
                continue;
            }

            if (change.ResultIn(status) is { } result)
            {
                return result;
            }

            progress.Show(vm.Metadata.Name, status);
        }

        return null;
    }
}
