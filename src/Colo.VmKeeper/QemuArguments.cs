using Colo.Contracts;

namespace Colo.VmKeeper;

/// <summary>QEMU's command line. Both instances get the same devices. Paths are relative to QEMU's directory.</summary>
internal static class QemuArguments
{
    /// <summary>Requests wait this long for an agent that restarts. Then the VM fails and boots again.</summary>
    private const int ReconnectSeconds = 300;

    public static IEnumerable<string> Of(VmMachine machine, bool isSecondary, long token, VmNetworks networks) =>
    [
        "-machine", "pc", "-nodefaults", "-no-user-config", "-display", "none",
        "-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny",
        "-cpu", machine.Cpu.Model ?? CpuSpec.Version1Model, "-smp", $"{machine.Cpu.Cores}", "-m", $"{machine.Memory.Bytes}B",
        "-qmp", $"unix:{VmDirectory.MonitorSocketName},server=on,wait=off",
        "-chardev", "socket,id=console,path=console.sock,server=on,wait=off,logfile=console.log,logappend=on",
        "-serial", "chardev:console",

        // The agent serves a secondary's disk only after its trigger is connected.
        .. isSecondary ? machine.Disks.SelectMany((disk, i) => Trigger(disk, i, token)) : [],
        .. machine.Disks.SelectMany((disk, i) => Disk(disk, i, isSecondary ? $"{disk.Uid}/secondary@{token}" : $"{disk.Uid}@{token}")),
        .. networks.QemuArguments,
        .. isSecondary ? ["-incoming", "defer"] : Array.Empty<string>(),
    ];

    private static string[] Disk(VmDisk disk, int index, string export) =>
    [
        "-drive",
        $"if=none,id=disk-{disk.Name},werror=stop,rerror=stop,driver=raw,file.driver=nbd,file.server.type=unix,"
            + $"file.server.path={VmDirectory.DiskSocketName(index)},file.export={export},file.reconnect-delay={ReconnectSeconds}",
        "-device", $"virtio-blk-pci,drive=disk-{disk.Name},serial={disk.Name}" + (index == 0 ? ",bootindex=1" : ""),
    ];

    /// <summary>
    /// A replication node that no device uses. QEMU empties its two images in each checkpoint, while both VMs are stopped. The upper image
    /// is the agent's trigger export, so that write is the disk's checkpoint.
    /// </summary>
    private static string[] Trigger(VmDisk disk, int index, long token) =>
    [
        // QEMU drops the upper image when it leaves the lockstep. As a node of its own, the connection stays until the takeover is done.
        "-blockdev",
        $"driver=nbd,node-name=trigger-export{index},server.type=unix,server.path={VmDirectory.DiskSocketName(index)},"
            + $"export={disk.Uid}/trigger@{token}",
        "-drive", $"if=none,id=triggerbase{index},driver=null-co,size=1M,read-zeroes=on",
        "-drive",
        $"if=none,id=trigger{index},driver=replication,mode=secondary,top-id=trigger{index},"
            + $"file.driver=qcow,file.file=trigger-export{index},"
            + $"file.backing.driver=qcow,file.backing.file.driver=file,file.backing.file.filename={VmDisks.ScratchImageOf(index)},"
            + $"file.backing.backing=triggerbase{index}",
    ];
}
