using System.CommandLine;
using System.ComponentModel;
using System.Diagnostics;
using Colo.Cli.Commands;
using Colo.Cli.Status;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Cluster;

internal static class ClusterVmCommands
{
    /// <summary>Polling needs no right to list or watch. This delays the result by less than a failover takes.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);

    private static readonly Argument<string> Vm = new("vm") { Description = "The VM's name" };

    public static Command Create() => new("vm", "Show and control ProtectedVirtualMachines")
    {
        Status(),
        SerialConsole(),
        Change("protect", "Set the mode Lockstep, and start a secondary VM", _ => VmChange.Protect()),
        Change("suspend", "Remove the secondary VM until the next protect", _ => VmChange.Suspend()),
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

    private static Command SerialConsole()
    {
        Option<string> home = new("--operator-namespace")
        {
            Description = "The operator's namespace, in which the VM's pods run",
            HelpName = "NS",
            DefaultValueFactory = _ => "colo-system",
        };
        Command command = new("console", "Connect to the serial console of the primary VM. Ctrl-] leaves. Needs kubectl") { Vm, home };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            ProtectedVirtualMachine vm = await new VmClient(cluster).GetAsync(parsed.GetValue(Vm)!, token);
            V1Pod pod = await PrimaryPodAsync(cluster, vm, parsed.GetValue(home)!, token);

            // The last argument of the container qemu is VmDirectory.Qemu.
            V1Container qemu = pod.Spec.Containers.Single(container => container.Name == "qemu");
            string directory = (qemu.Args ?? qemu.Command)[^1];
            return await KubectlAsync(
                [
                    .. parsed.GetValue(ClusterOptions.Kubeconfig) is { } file ? [$"--kubeconfig={file}"] : (string[])[],
                    .. parsed.GetValue(ClusterOptions.Context) is { } context ? [$"--context={context}"] : (string[])[],
                    "exec", Console.IsInputRedirected ? "-i" : "-it", "-n", pod.Metadata.NamespaceProperty, pod.Metadata.Name,
                    "-c", "keeper", "--", "dotnet", "/app/colo-vm-keeper.dll", "console", directory,
                ],
                token);
        });
        return command.OnCluster();
    }

    private static async Task<V1Pod> PrimaryPodAsync(
        ClusterConnection cluster, ProtectedVirtualMachine vm, string operatorNamespace, CancellationToken token)
    {
        VmInstance primary = vm.Status?.Record.Primary
            ?? throw new CommandException(ExitCode.Failed, Printable.Of($"{vm.Metadata.Name} does not run. {vm.Status?.Message}"));
        ObjectKey key = new(operatorNamespace, "vm-" + VmDirectory.NameOf(vm.Metadata.Uid!, primary.Token));
        ResourceClient<V1Pod> pods = new(cluster.Client, ResourceTypes.Pods) { RequestTimeout = cluster.Timeout };
        return (await ClusterFault.ExplainedAsync(cluster, () => pods.FindAsync(key, token)))?.Value
            ?? throw new CommandException(ExitCode.Failed, $"the VM's pod {key} does not exist. Check --operator-namespace");
    }

    private static async Task<int> KubectlAsync(string[] arguments, CancellationToken token)
    {
        try
        {
            using Process kubectl = Process.Start("kubectl", arguments);
            await using (token.Register(kubectl.Kill))
            {
                await kubectl.WaitForExitAsync(CancellationToken.None);
            }

            return kubectl.ExitCode == 0 ? ExitCode.Ok : ExitCode.Failed;
        }
        catch (Win32Exception e)
        {
            throw new CommandException(ExitCode.Failed, $"the console needs kubectl in PATH: {e.Message}");
        }
    }

    private static Command Change(string verb, string description, Func<ProtectedVirtualMachine, VmChange> makeChange)
    {
        Command command = new(verb, description) { Vm, ClusterOptions.Wait };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(ClusterOptions.ReadTimeout);
            VmClient client = new(cluster);
            ProtectedVirtualMachine vm = await client.GetAsync(parsed.GetValue(Vm)!, token);
            VmChange change = makeChange(vm);
            string what = $"{verb} of {vm.Metadata.Namespace}/{vm.Metadata.Name}";
            OperatorLease? lease = parsed.GetValue(ClusterOptions.Wait) ? await OperatorLease.LookAsync(cluster, token) : null;
            vm = await client.PatchAsync(vm, change.MergePatch, token);
            if (lease is null)
            {
                Console.WriteLine($"{what} is requested");
                return ExitCode.Ok;
            }

            TimeSpan timeout = parsed.TimeoutOfRequest();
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
            return ExitCode.Ok;
        });
        return command.OnCluster();
    }

    /// <returns>Null after the timeout.</returns>
    private static async Task<VmChangeResult?> WaitAsync(
        VmClient client, ProtectedVirtualMachine patched, VmChange change, TimeSpan timeout, CancellationToken token)
    {
        string? printed = null;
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

            if (status.Message != printed)
            {
                printed = status.Message;
                Console.Error.WriteLine(Printable.Of($"{vm.Metadata.Name}: {printed}"));
            }
        }

        return null;
    }
}
