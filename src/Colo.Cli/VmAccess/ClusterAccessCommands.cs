using System.CommandLine;
using Colo.Cli.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Linux;
using k8s.Models;

namespace Colo.Cli.VmAccess;

/// <summary>`vm console`, `vm vnc` and `vm ssh` on a cluster.</summary>
internal static class ClusterAccessCommands
{
    /// <summary>The command that starts this program.</summary>
    private static string[] Self => Local.ProgramPath.CommandOf(Local.ProgramPath.Self());

    public static Command SerialConsole(Argument<string> name)
    {
        Option<string> home = new("--operator-namespace")
        {
            Description = "The operator's namespace, for the fallback to kubectl exec",
            HelpName = "NS",
            DefaultValueFactory = _ => "colo-system",
        };
        Command command = new("console", "Connect to the serial console of the primary VM. Ctrl-] leaves") { name, home };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            RunningVm vm = RunningVm.Of(await new VmClient(cluster).GetAsync(parsed.GetValue(name)!, token));
            try
            {
                await using Stream guest = await ConnectAsync(cluster, vm, VmChannel.Console, token);
                if (!await SerialTerminal.RunAsync(guest, token))
                {
                    await Console.Error.WriteLineAsync(
                        $"\nDisconnected. {SessionEnd.ReasonOf(guest) ?? "The VM may have stopped or moved, or has another console."}");
                }

                return ExitCode.Ok;
            }
            catch (CommandException e)
            {
                if (await TryFindPodAsync(cluster, vm, parsed.GetValue(home)!, token) is not { } pod)
                {
                    throw;
                }

                await Console.Error.WriteLineAsync(Printable.Of($"{CalledAs.Command}: {e.Message}\nTrying kubectl exec instead."));
                return await ExecConsoleAsync(parsed, pod, token);
            }
        });
        return command.OnCluster();
    }

    public static Command Vnc(Argument<string> name)
    {
        Command command = VncProxy.Command(name);
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            RunningVm vm = RunningVm.Of(await new VmClient(cluster).GetAsync(parsed.GetValue(name)!, token));
            return await VncProxy.RunAsync(parsed, vm, () => ConnectAsync(cluster, vm, VmChannel.Vnc, token), token);
        });
        return command.OnCluster();
    }

    public static Command Ssh()
    {
        Option<bool> stdio = new("--stdio")
        {
            Description = "Only connect stdin and stdout to the guest's port 22, as a ProxyCommand",
            Arity = ArgumentArity.Zero,
        };
        Command command = SshClient.Command();

        // OnCluster would require that ssh's arguments are names.
        foreach (Option option in ClusterOptions.Everywhere.Prepend(stdio))
        {
            command.Options.Add(option);
        }

        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            RunningVm vm = RunningVm.Of(await new VmClient(cluster).GetAsync(SshClient.VmName(parsed), token));
            if (parsed.GetValue(stdio))
            {
                await using Stream guest = await ConnectAsync(cluster, vm, VmChannel.Ssh, token);
                await Task.WhenAny(
                    ByteRelay.CopyAsync(Console.OpenStandardInput(), guest, token),
                    ByteRelay.CopyAsync(guest, Console.OpenStandardOutput(), token));
                await SessionEnd.ReportAsync(guest);
                return ExitCode.Ok;
            }

            string[] proxy = [.. Self, "vm", "ssh", stdio.Name, vm.Metadata.Name, "-n", cluster.Namespace, .. SameCluster(parsed)];
            return await SshClient.RunAsync(
                parsed, vm, vm.PodNetwork is null ? SshClient.RouteToReportedAddress(vm) : SshClient.RouteThrough(proxy), token);
        });
        return command;
    }

    private static Task<Stream> ConnectAsync(ClusterConnection cluster, RunningVm vm, VmChannel channel, CancellationToken token) =>
        SessionProxy.OpenAsync(cluster, VmAccessApi.PathOf(vm.Metadata.Namespace, vm.Metadata.Name, channel), token);

    private static async Task<V1Pod?> TryFindPodAsync(
        ClusterConnection cluster, RunningVm vm, string operatorNamespace, CancellationToken token)
    {
        ObjectKey key = new(operatorNamespace, "vm-" + VmDirectory.NameOf(vm.Metadata.Uid!, vm.Primary.Token));
        ResourceClient<V1Pod> pods = new(cluster.Client, ResourceTypes.Pods) { RequestTimeout = cluster.Timeout };
        try
        {
            return (await pods.FindAsync(key, token))?.Value;
        }
        catch (ApiException)
        {
            return null;
        }
    }

    private static async Task<int> ExecConsoleAsync(ParseResult parsed, V1Pod pod, CancellationToken token)
    {
        // The last argument of the container qemu is VmDirectory.Qemu.
        V1Container qemu = pod.Spec.Containers.Single(container => container.Name == "qemu");
        string[] arguments =
        [
            .. SameCluster(parsed),
            "exec", Console.IsInputRedirected ? "-i" : "-it", "-n", pod.Metadata.NamespaceProperty, pod.Metadata.Name,
            "-c", "keeper", "--", "dotnet", "/app/colo-vm-keeper.dll", "console", (qemu.Args ?? qemu.Command)[^1],
        ];
        return await UserProgram.RunAsync("kubectl", arguments, token) == 0 ? ExitCode.Ok : ExitCode.Failed;
    }

    private static string[] SameCluster(ParseResult parsed) =>
    [
        .. parsed.GetValue(ClusterOptions.Kubeconfig) is { } file ? [$"--kubeconfig={file}"] : (string[])[],
        .. parsed.GetValue(ClusterOptions.Context) is { } context ? [$"--context={context}"] : (string[])[],
    ];
}
