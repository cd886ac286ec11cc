using System.Globalization;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Installation.Local;

/// <summary>The keeper and the QEMU of one instance. On a cluster they are the two containers of a pod.</summary>
public sealed class VmProcesses
{
    private readonly LocalLayout layout;
    private readonly string vmUid;
    private readonly string node;
    private readonly BackgroundProcess keeper;
    private readonly BackgroundProcess qemu;

    public VmProcesses(LocalLayout layout, string node, string vmUid, long token)
    {
        (this.layout, this.node, this.vmUid, Token) = (layout, node, vmUid, token);
        keeper = new(Path.Combine(PidDirectory, "keeper.pid"), layout.VmLog(node));
        qemu = new(Path.Combine(PidDirectory, "qemu.pid"), layout.VmLog(node));
    }

    public long Token { get; }

    public VmDirectory Files => new(layout.Sockets(node), vmUid, Token);

    /// <summary>A keeper cannot distinguish a QEMU that was killed before it opened its monitor from one that starts slowly.</summary>
    public bool HasEnded => keeper.Pid is null
        ? qemu.Pid is null || !HasStarted
        : qemu.Pid is null && !File.Exists(Path.Combine(Files.Qemu, "exit-code"));

    public string EndReason =>
        keeper.Pid is not null ? "QEMU was killed" : HasStarted ? "it was killed" : $"its keeper has exited. See {keeper.LogFile}";

    /// <summary>The process groups.</summary>
    public IEnumerable<int> Pids => new[] { qemu.Pid, keeper.Pid }.OfType<int>();

    /// <summary>A keeper that exits in order removes its socket.</summary>
    private bool HasStarted => File.Exists(Files.KeeperSocket) || File.Exists(Files.KeeperState);

    private string PidDirectory => Path.Combine(layout.VmInstances(node, vmUid), Token.ToString(CultureInfo.InvariantCulture));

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
        qemu.Start("/bin/sh", ["-c", VmDirectory.QemuScript, "sh", Files.Qemu]);
        StartKeeper(program);
    }

    /// <summary>The kubelet does the same for a pod.</summary>
    public void RestartKeeperIfExited()
    {
        if (keeper.Pid is null && !HasEnded)
        {
            StartKeeper(ProgramPath.VmKeeper());
        }
    }

    public async Task RemoveAsync(CancellationToken token)
    {
        BackgroundProcess.KillGroups(Pids);
        await keeper.KillAsync(token);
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

    private void StartKeeper(string program) => keeper.Start(
        program,
        ["--socket-directory", layout.Sockets(node), "--vm-uid", vmUid, "--token", $"{Token}", "--machine", File.ReadAllText(MachineFile)]);
}
