using System.Globalization;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Installation.Local;

/// <summary>The keeper and the QEMU of one instance. On a cluster they are the two containers of a pod.</summary>
public sealed class VmProcesses(LocalLayout layout, string node, string vmUid, long token)
{
    public long Token => token;

    public VmDirectory Files => new(layout.Sockets(node), vmUid, Token);

    /// <summary>A keeper cannot distinguish a QEMU that was killed before it opened its monitor from one that starts slowly.</summary>
    public bool HasEnded => Keeper.Pid is null
        ? Qemu.Pid is null || !HasStarted
        : Qemu.Pid is null && !File.Exists(Path.Combine(Files.Qemu, "exit-code"));

    public string EndReason =>
        Keeper.Pid is not null ? "QEMU was killed" : HasStarted ? "it was killed" : $"its keeper has exited. See {Keeper.LogFile}";

    /// <summary>The process groups.</summary>
    public IEnumerable<int> Pids => new[] { Qemu.Pid, Keeper.Pid }.OfType<int>();

    /// <summary>A keeper that exits in order removes its socket.</summary>
    private bool HasStarted => File.Exists(Files.KeeperSocket) || File.Exists(Files.KeeperState);

    private string PidDirectory => Path.Combine(layout.VmInstances(node, vmUid), Token.ToString(CultureInfo.InvariantCulture));

    private BackgroundProcess Keeper => new(Path.Combine(PidDirectory, "keeper.pid"), layout.VmLog(node));

    private BackgroundProcess Qemu => new(Path.Combine(PidDirectory, "qemu.pid"), layout.VmLog(node));

    private string MachineFile => Path.Combine(PidDirectory, "machine.json");

    public static IEnumerable<VmProcesses> Find(LocalLayout layout, IEnumerable<string> nodes, IEnumerable<LocalVm> vms) =>
        from node in nodes
        from vm in vms
        where Directory.Exists(layout.VmInstances(node, vm.Uid))
        from path in Directory.GetDirectories(layout.VmInstances(node, vm.Uid))
        select new VmProcesses(layout, node, vm.Uid, long.Parse(Path.GetFileName(path), CultureInfo.InvariantCulture));

    public void Start(VmMachine machine)
    {
        string program = ProgramPath.VmKeeper();
        Directories.Create(Files.Qemu);
        Directories.Create(PidDirectory);
        PrivateFile.Replace(MachineFile, VolumeDocument.ToJson(machine));
        Qemu.Start("/bin/sh", ["-c", VmDirectory.QemuScript, "sh", Files.Qemu]);
        StartKeeper(program);
    }

    /// <summary>The kubelet does the same for a pod.</summary>
    public void RestartKeeperIfExited()
    {
        if (Keeper.Pid is null && !HasEnded)
        {
            StartKeeper(ProgramPath.VmKeeper());
        }
    }

    public async Task RemoveAsync(CancellationToken cancellation)
    {
        BackgroundProcess.KillGroups(Pids);
        await Keeper.KillAsync(cancellation);
        try
        {
            Directories.Delete(Files.Root);
        }
        catch (IOException)
        {
            // The agent has linked a socket into it meanwhile. The agent also removes a directory that is abandoned.
        }

        Directories.Delete(PidDirectory);
    }

    private void StartKeeper(string program) => Keeper.Start(
        program,
        ["--socket-directory", layout.Sockets(node), "--vm-uid", vmUid, "--token", $"{Token}", "--machine", File.ReadAllText(MachineFile)]);
}
