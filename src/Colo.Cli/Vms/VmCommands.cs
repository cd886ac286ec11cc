using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Vms;

/// <summary>`vm status`, and the commands that change a VM.</summary>
internal static class VmCommands
{
    private static DateTimeOffset Now => DateTimeOffset.UtcNow;

    public static Command[] Create(Mode mode) =>
    [
        Status(mode),
        Change(mode, new("start", "Boot the VM, and wait until it runs"), (vm, _) => VmChange.Start(vm, Now)),
        Stop(mode, new("stop", "Shut the guest down, and wait until the VM has stopped")),
        Change(mode, new(VmRequest.Restart, "Shut the guest down, and boot it again"), (vm, _) => VmChange.Restart(vm, Now)),
        Change(mode, new("protect", "Set the mode Lockstep, and start a secondary VM"), (_, _) => VmChange.Protect()),
        Change(mode, new("suspend", "Remove the secondary VM until the next protect"), (_, _) => VmChange.Suspend()),
        Insert(mode),
        Eject(mode),
        Migrate(mode),
        FailOver(mode, VmRequest.Failover, "Move the VM to another node. In mode Restart, the guest shuts down and boots there"),
        FailOver(mode, VmRequest.TestFailover, "Kill the primary VM, as the loss of its node would. In mode Restart, the guest crashes"),
    ];

    public static Command Stop(Mode mode, Command command) => Change(mode, command, (vm, _) => VmChange.Stop(vm));

    /// <summary>Patches the VM, waits for the result, and prints it.</summary>
    /// <param name="timeout">Null means the change's own.</param>
    public static async Task ApplyAsync(
        IInstallation installation, ProtectedVirtualMachine vm, string verb, VmChange change, TimeSpan? timeout, CancellationToken token)
    {
        (string what, TimeSpan limit) = (Describe(installation, vm, verb, change), timeout ?? change.Timeout);
        IController controller = await installation.LookAtControllerAsync(token);
        vm = await installation.Vms.PatchAsync(vm, change.MergePatch, token);
        VmChangeResult result = await WaitAsync(installation, vm, change, limit, token) ?? throw await controller.TimedOutAsync(
            sentence => $"{what}: no outcome within {new Duration(limit)}, and it may still follow. {sentence}", token);
        string text = Printable.Of($"{what} {result.Text}");
        Console.WriteLine(result.IsSuccess ? text : throw new CommandException(ExitCode.Failed, text));
    }

    private static Command Status(Mode mode)
    {
        Argument<string?> name = new("vm") { Description = "Show only this VM", Arity = ArgumentArity.ZeroOrOne };
        Command command = new("status", "Show whether the VMs are protected, and where they run")
        {
            name, Documents.Format, ClusterOptions.AllNamespaces,
        };
        command.Refuse(
            result => result.IsOn(ClusterOptions.AllNamespaces) && result.GetResult(name)?.Tokens.Count > 0,
            "a name and --all-namespaces exclude each other");
        return mode.Reading(command, async (installation, parsed, token) =>
        {
            string? scope = mode.IsLocal || parsed.GetValue(ClusterOptions.AllNamespaces) ? null : installation.Namespace;
            IReadOnlyList<ProtectedVirtualMachine> vms = parsed.GetValue(name) is { } one
                ? [await installation.Vms.GetAsync(one, token)]
                : await installation.Vms.ListAsync(scope, token);
            if (Documents.TryWrite<object>(parsed.GetValue(Documents.Format), vms is [var only] ? only : vms))
            {
                return ExitCode.Ok;
            }

            if (vms.Count == 0)
            {
                Console.Error.WriteLine(scope is null ? "no VMs" : $"no VMs in namespace '{scope}' (-A shows all namespaces)");
            }
            else if (await installation.WarningAsync(volumes: [], token) is { } warning)
            {
                Console.WriteLine($"{warning} No VM is protected.\n");
            }

            Console.Write(VmStatusView.Of(vms));
            return ExitCode.Ok;
        });
    }

    private static Command Migrate(Mode mode)
    {
        Option<bool> cancel = new("--cancel") { Description = "End the migration that is in progress" };
        Option<bool> upgrade = new("--upgrade") { Description = "Continue in a QEMU of the current image" };
        Option<string?> to = new("--to") { Description = "A node with a copy of each disk (default: the best one)", HelpName = "NODE" };
        Command command =
            new(VmRequest.Migrate, "Move the running guest to another node of its disks, without a reboot") { to, cancel, upgrade };
        command.Refuse(result => result.IsOn(cancel) && result.GetResult(to) is not null, "--cancel and --to exclude each other");
        command.Refuse(
            result => result.GetResult(to)?.Tokens is [{ Value: var node }] && (node.Length == 0 || node.Any(char.IsWhiteSpace)),
            "--to needs the name of a node");
        command.Refuse(result => result.IsOn(cancel) && result.IsOn(upgrade), "--cancel and --upgrade exclude each other");
        return Change(mode, command, (vm, parsed) => VmChange.Migrate(
            parsed.GetValue(cancel) ? VmRequest.CancelMigration : parsed.GetValue(upgrade) ? VmRequest.Upgrade : VmRequest.Migrate,
            vm, Now, parsed.GetValue(to)));
    }

    private static Command Insert(Mode mode)
    {
        Option<string> drive = DriveOption();
        Option<string> volume = new("--volume") { Description = "The volume with the ISO image. The default is the drive's last one" };
        return Change(
            mode,
            new("insert", "Put a CD into a drive of the VM") { volume, drive },
            (installation, vm, parsed, token) =>
                CdChange.InsertAsync(installation, vm, parsed.GetValue(drive), parsed.GetValue(volume), token));
    }

    private static Command Eject(Mode mode)
    {
        Option<string> drive = DriveOption();
        return Change(
            mode, new("eject", "Empty a CD drive of the VM") { drive }, (vm, parsed) => CdChange.Eject(vm, parsed.GetValue(drive)));
    }

    private static Option<string> DriveOption() => new("--drive") { Description = "The name of the disk, if the VM has several CD drives" };

    private static Command FailOver(Mode mode, string verb, string description) =>
        Change(mode, new(verb, description), (vm, _) => VmChange.FailOver(verb, vm, Now, acceptsReboot: mode.IsLocal));

    private static Command Change(Mode mode, Command command, Func<ProtectedVirtualMachine, ParseResult, VmChange> makeChange) =>
        Change(mode, command, (_, vm, parsed, _) => Task.FromResult(makeChange(vm, parsed)));

    private static Command Change(
        Mode mode, Command command, Func<IInstallation, ProtectedVirtualMachine, ParseResult, CancellationToken, Task<VmChange>> makeChange)
    {
        Argument<string?> name = mode.Name("vm", "The VM's name");
        command.Add(name);
        command.Add(WaitOptions.Wait);
        return mode.Request(command, async (installation, parsed, token) =>
        {
            ProtectedVirtualMachine vm = await installation.Vms.GetAsync(parsed.GetValue(name), token);
            if (vm.Status?.Record.Primary is null && StandbyNotice.Of(vm.Metadata) is { } notice)
            {
                throw new CommandException(ExitCode.Failed, $"{vm.Metadata.Name} was not changed. {notice}");
            }

            VmChange change = await makeChange(installation, vm, parsed, token);
            if (parsed.GetValue(WaitOptions.Wait))
            {
                await ApplyAsync(installation, vm, command.Name, change, parsed.GivenTimeout(), token);
            }
            else
            {
                await installation.Vms.PatchAsync(vm, change.MergePatch, token);
                Console.WriteLine($"{Describe(installation, vm, command.Name, change)} is requested");
            }

            return ExitCode.Ok;
        });
    }

    private static string Describe(IInstallation installation, ProtectedVirtualMachine vm, string verb, VmChange change) =>
        $"{change.Requested?.Verb ?? verb} of {installation.NameOf(vm.Metadata.Namespace, vm.Metadata.Name)}";

    /// <returns>Null after the timeout.</returns>
    private static async Task<VmChangeResult?> WaitAsync(
        IInstallation installation, ProtectedVirtualMachine patched, VmChange change, TimeSpan timeout, CancellationToken token)
    {
        using VmProgress progress = VmProgress.OnStandardError();
        return await installation.UntilAsync(LookAsync, timeout, token);

        async Task<VmChangeResult?> LookAsync()
        {
            ProtectedVirtualMachine vm = await installation.Vms.GetAsync(patched.Metadata.Name, token);
            if (vm.Metadata.Uid != patched.Metadata.Uid)
            {
                return new(IsSuccess: false, "failed: the VM was deleted meanwhile");
            }

            // A restarted local control loop counts the generations anew.
            long generation = Math.Min(patched.Metadata.Generation ?? 0, vm.Metadata.Generation ?? 0);
            if (vm.Status is not { } status || (status.ObservedGeneration ?? 0) < generation)
            {
                return null;
            }

            VmChangeResult? result = change.ResultIn(status);
            if (result is null)
            {
                progress.Show(vm.Metadata.Name, status);
            }

            return result;
        }
    }
}
