using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Linux;
using k8s.Models;

namespace Colo.Cli.VmAccess;

/// <summary>`vm console`, `vm vnc` and `vm ssh`.</summary>
internal static class AccessCommands
{
    private const int SshPort = 22;

    private static readonly Option<string> OperatorNamespace = new("--operator-namespace")
    {
        Description = "The operator's namespace, for the fallback to kubectl exec",
        HelpName = "NS",
        DefaultValueFactory = _ => "colo-system",
    };

    private static readonly Option<bool> Stdio = new("--stdio")
    {
        Description = "Only connect stdin and stdout to the guest's port 22, as a ProxyCommand",
        Arity = ArgumentArity.Zero,
    };

    public static Command[] Create(Mode mode) => [SerialConsole(mode), Vnc(mode), Ssh(mode)];

    private static Command SerialConsole(Mode mode)
    {
        Argument<string?> name = mode.Name("vm", "The VM's name");
        Command command = new("console", "Connect to the serial console of the primary VM. Ctrl-] leaves") { name };
        return mode.Reading(mode.OnlyOnCluster(command, OperatorNamespace), async (installation, parsed, token) =>
        {
            RunningVm vm = RunningVm.Of(await installation.Vms.GetAsync(parsed.GetValue(name), token));
            if (installation is LocalInstallation local)
            {
                return await RunKeepersConsoleAsync(local.DirectoryOf(vm), token);
            }

            try
            {
                await using Stream guest = await ConnectAsync(installation, vm, VmChannel.Console, token);
                if (!await SerialTerminal.RunAsync(guest, token))
                {
                    await Console.Error.WriteLineAsync(
                        $"\nDisconnected. {SessionEnd.ReasonOf(guest) ?? "The VM may have stopped or moved, or has another console."}");
                }

                return ExitCode.Ok;
            }
            catch (CommandException e) when (installation is ClusterConnection cluster)
            {
                if (await TryFindPodAsync(cluster, vm, parsed.GetValue(OperatorNamespace)!, token) is not { } pod)
                {
                    throw;
                }

                await Console.Error.WriteLineAsync(Printable.Of($"{CalledAs.Command}: {e.Message}\nTrying kubectl exec instead."));
                return await ExecConsoleAsync(parsed, pod, token);
            }
        });
    }

    /// <summary>It needs no running keeper, and prints the guest's last output even if the input ends at once.</summary>
    private static async Task<int> RunKeepersConsoleAsync(VmDirectory directory, CancellationToken token)
    {
        string[] keeper = ProgramPath.CommandOf(ProgramPath.VmKeeper());
        using Process console = Process.Start(keeper[0], [.. keeper[1..], "console", directory.Qemu]);
        await console.WaitForExitAsync(token);
        return console.ExitCode;
    }

    private static Command Vnc(Mode mode)
    {
        Argument<string?> name = mode.Name("vm", "The VM's name");
        return mode.Reading(VncProxy.Command(name), async (installation, parsed, token) =>
        {
            RunningVm vm = RunningVm.Of(await installation.Vms.GetAsync(parsed.GetValue(name), token));
            return await VncProxy.RunAsync(parsed, vm, () => ConnectAsync(installation, vm, VmChannel.Vnc, token), token);
        });
    }

    private static Command Ssh(Mode mode) => mode.Reading(mode.OnlyOnCluster(SshClient.Command(), Stdio), RunSshAsync);

    private static async Task<int> RunSshAsync(IInstallation installation, ParseResult parsed, CancellationToken token)
    {
        RunningVm vm = RunningVm.Of(await installation.Vms.GetAsync(SshClient.VmName(parsed), token));
        if (parsed.GetValue(Stdio))
        {
            await using Stream guest = await ConnectAsync(installation, vm, VmChannel.Ssh, token);
            await Task.WhenAny(
                ByteRelay.CopyAsync(Console.OpenStandardInput(), guest, token),
                ByteRelay.CopyAsync(guest, Console.OpenStandardOutput(), token));
            await SessionEnd.ReportAsync(guest);
            return ExitCode.Ok;
        }

        string[] self = ProgramPath.CommandOf(ProgramPath.Self());
        string[] route = vm.PodNetwork is not { } network ? SshClient.RouteToReportedAddress(vm)
            : installation.Mode.IsLocal ? SshClient.RouteToLocalPort(LocalSshPort(network))
            : SshClient.RouteThrough(
                [.. self, "vm", "ssh", Stdio.Name, vm.Metadata.Name, "-n", installation.Namespace, .. parsed.SameCluster()]);
        return await SshClient.RunAsync(parsed, vm, route, token);
    }

    private static int LocalSshPort(VmNetworkSpec network) =>
        network.Ports.FirstOrDefault(port => port is { Port: SshPort, Protocol: PortProtocol.TCP })?.EffectiveLocalPort
        ?? throw new CommandException(ExitCode.Failed, $"the network {network.Name} does not forward SSH. Add {{port: 22}} to its ports");

    private static Task<Stream> ConnectAsync(IInstallation installation, RunningVm vm, VmChannel channel, CancellationToken token) =>
        installation.Vms.ConnectAsync(vm.Metadata.Namespace, vm.Metadata.Name, channel, token);

    private static async Task<V1Pod?> TryFindPodAsync(
        ClusterConnection cluster, RunningVm vm, string operatorNamespace, CancellationToken token)
    {
        ObjectKey key = new(operatorNamespace, "vm-" + VmDirectory.NameOf(vm.Metadata.Uid!, vm.Primary.Token));
        try
        {
            return (await cluster.Of(ResourceTypes.Pods).FindAsync(key, token))?.Value;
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
            .. parsed.SameCluster(),
            "exec", Console.IsInputRedirected ? "-i" : "-it", "-n", pod.Metadata.NamespaceProperty, pod.Metadata.Name,
            "-c", "keeper", "--", "dotnet", "/app/colo-vm-keeper.dll", "console", (qemu.Args ?? qemu.Command)[^1],
        ];
        return await UserProgram.RunAsync("kubectl", arguments, token) == 0 ? ExitCode.Ok : ExitCode.Failed;
    }
}
