using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Manifests;
using Colo.Cli.Output;
using Colo.Cli.Vms;
using Colo.Cli.Volumes;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Setup;

internal static class UpCommand
{
    public static Command Create()
    {
        Option<string[]> files = new("--file", "-f")
        {
            Description = "Manifest of ReplicatedVolumes and ProtectedVirtualMachines, a directory, or - for stdin. Can be repeated",
            HelpName = "volume.yaml",
        };
        Option<bool> foreground =
            new("--foreground") { Description = "Run the control loop here until Ctrl-C, then stop the agents (data is kept)" };
        Option<bool> restart = new("--restart-agents") { Description = "Restart agents that exit" };
        Option<Duration> timeout = new("--timeout")
        {
            Description = "How long to wait until every volume has its copies, and every VM is Protected",
            HelpName = "30s",
            DefaultValueFactory = _ => Duration.FromSeconds(60),
            CustomParser = CommonOptions.ParseTimeout,
        };
        Command command = new("up", "Start two or three agents and a control loop, and bring up what the manifests describe")
        {
            files, foreground, restart, timeout,
        };
        command.SetAction((parsed, token) => RunAsync(
            parsed.Layout(), parsed.GetValue(files) ?? [], parsed.GetValue(foreground), parsed.GetValue(restart), parsed.GetValue(timeout),
            token));
        return command;
    }

    private static async Task<int> RunAsync(
        LocalLayout layout, string[] files, bool foreground, bool restart, TimeSpan timeout, CancellationToken token)
    {
        ManifestSet manifests = ManifestFiles.Read(files);
        foreach (ManifestError warning in manifests.Warnings)
        {
            await Console.Error.WriteLineAsync($"{CalledAs.Command}: warning: {warning}");
        }

        LocalState state = await LocalSetup.ApplyAsync(layout, manifests, foreground, restart, token);
        if (foreground)
        {
            return await RunHereAsync(layout, state, token);
        }

        using LocalInstallation local = new(layout, timeout > WaitOptions.ReadTimeout ? timeout : WaitOptions.ReadTimeout);
        try
        {
            IReadOnlyList<ListedVolume> ready = await WaitForVolumesAsync(local, timeout, token);
            Announce(ready.ExceptBy(state.Vms.SelectMany(vm => vm.Manifest.VolumeNames()), v => v.Name, StringComparer.Ordinal));
            RequireGrown(ready.IntersectBy(
                LocalVmDisks.VolumesOf(manifests, state).Select(v => v.Metadata.Name), v => v.Name, StringComparer.Ordinal));
            Console.Write(VmStatusView.Of(await WaitForVmsAsync(local, timeout, token)));
            Console.Write(LocalNetworks.Describe(state.Vms.Select(vm => vm.Manifest)));
            return ExitCode.Ok;
        }
        catch (CommandException e) when (e.Code == ExitCode.NotRunning)
        {
            string log = layout.ControlLoop().LogTail(15);
            throw new CommandException(e.Code, $"no control loop runs for {layout.Root}{Environment.NewLine}{log}".TrimEnd());
        }
    }

    private static async Task<IReadOnlyList<ListedVolume>> WaitForVolumesAsync(
        LocalInstallation local, TimeSpan timeout, CancellationToken token)
    {
        static bool HasEnded(ReplicatedVolumeStatus status) =>
            (status.HasWantedCopies() && status.Unapplied(UnappliedSpec.Growing) is null) || status.Fill?.Step == FillStep.Failed;

        if (await WaitCommand.UntilAsync(local, one: null, HasEnded, timeout, token) is not { } ready)
        {
            string reasons = string.Concat((await local.Volumes.ListAsync(null, token)).Where(v => !v.Status.HasWantedCopies())
                .Select(v => $"{v.Name} is {MissingCopies.Describe(v.Status)}{Environment.NewLine}"));
            throw new CommandException(ExitCode.TimedOut,
                $"{reasons}not every volume has its copies in sync after {new Duration(timeout)}. It continues in the background: "
                + $"coloctl local status --dir {local.Layout.Root}");
        }

        return ready.FirstOrDefault(v => v.Status.Fill is not null) is { } unfilled
            ? throw new CommandException(ExitCode.Failed,
                $"{unfilled.Name} cannot be filled. {Printable.Of(unfilled.Status.Fill!.Message)}{Environment.NewLine}"
                + "It is retried in the background. After a correction of spec.source, run this command again")
            : ready;
    }

    private static void RequireGrown(IEnumerable<ListedVolume> volumes)
    {
        string[] refusals =
        [
            .. from volume in volumes
               let refusal = volume.Status.Unapplied(UnappliedSpec.CannotGrow)
               where refusal is not null
               select $"{volume.Name}: {refusal.Message}",
        ];
        if (refusals.Length > 0)
        {
            throw new CommandException(ExitCode.Failed, string.Join(Environment.NewLine, refusals));
        }
    }

    private static async Task<IReadOnlyList<ProtectedVirtualMachine>> WaitForVmsAsync(
        LocalInstallation local, TimeSpan timeout, CancellationToken token)
    {
        using VmProgress progress = VmProgress.OnStandardError();
        return await local.UntilAsync(LookAsync, timeout, token) ?? throw new CommandException(ExitCode.TimedOut,
            $"not done after {new Duration(timeout)}. It continues in the background: coloctl local vm status --dir {local.Layout.Root}");

        async Task<IReadOnlyList<ProtectedVirtualMachine>?> LookAsync()
        {
            List<ProtectedVirtualMachine> vms = [.. await local.Vms.ListAsync(null, token)];
            vms.ForEach(vm => progress.Show(vm.Metadata.Name, vm.Status!));
            return vms.TrueForAll(IsAsSpecified) ? vms : null;
        }
    }

    private static bool IsAsSpecified(ProtectedVirtualMachine vm) =>
        vm.ShouldRun
            ? vm.Status is { Record.Plug: null } status
            && (status.Phase == VmPhase.Protected || status.Conditions.Any(condition => condition.Reason == "Suspended"))
            : vm.Status!.Phase == VmPhase.Stopped;

    private static async Task<int> RunHereAsync(LocalLayout layout, LocalState state, CancellationToken token)
    {
        using (ControlLoop loop = new(layout, Console.Out))
        {
            await loop.RunAsync(token);
        }

        foreach (LocalAgent agent in state.Agents)
        {
            await new AgentProcess(layout, agent).StopAsync(CancellationToken.None);
        }

        // Last, because another `up` starts the agents as soon as this file is gone.
        File.Delete(layout.ControlPid);
        return ExitCode.Ok;
    }

    private static void Announce(IEnumerable<ListedVolume> ready)
    {
        foreach (ListedVolume volume in ready)
        {
            Console.WriteLine($"{volume.Name} is {volume.Status.Phase}. Its guest connects to");
            Console.WriteLine($"  {volume.Status.Endpoint?.Uri}");
            Console.WriteLine("or to this unix socket, whose path stays the same after a failover:");
            Console.WriteLine($"  {volume.Status.Endpoint?.Unix}");
        }
    }
}
