using System.CommandLine;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;

namespace Colo.Cli.Setup;

internal static class DownCommand
{
    public static Command Create()
    {
        Option<bool> keep = new("--keep-data") { Description = "Keep the volumes, so that `up` brings them back. This is the default" };
        Option<bool> delete = new("--delete-data") { Description = "Delete all volumes, snapshots and VMs. This cannot be undone" };
        Command command = new("down", "Stop the control loop and the agents, and power off the VMs") { keep, delete };
        command.Refuse(result => result.IsOn(keep) && result.IsOn(delete), "--keep-data and --delete-data exclude each other");
        command.SetAction((parsed, token) => RunAsync(parsed.Layout(), parsed.GetValue(delete), token));
        return command;
    }

    private static async Task<int> RunAsync(LocalLayout layout, bool deletesData, CancellationToken token)
    {
        if (LocalState.Load(layout) is not { } state)
        {
            Console.Error.WriteLine($"nothing is set up in {layout.Root}");
            return ExitCode.Ok;
        }

        using IDisposable held = await InstallationLock.TakeAsync(layout, token);

        // An `up` may have added a VM meanwhile.
        state = LocalState.Load(layout) ?? state;
        await layout.ControlLoop().StopAsync(TimeSpan.FromSeconds(10), token);
        await Task.WhenAll(VmProcesses.Find(layout, state.Nodes, state.Vms).ToList().Select(vm => vm.RemoveAsync(token)));
        await Task.WhenAll(state.Agents.Select(a => new AgentProcess(layout, a).StopAsync(token)));
        if (deletesData)
        {
            layout.RemoveAll(state.Nodes);
            Console.WriteLine("stopped, and deleted the data");
        }
        else
        {
            Console.WriteLine($"stopped. The data stays in {layout.Root}. To delete it, add --delete-data");
        }

        return ExitCode.Ok;
    }
}
