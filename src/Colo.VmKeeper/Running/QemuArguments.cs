namespace Colo.VmKeeper;

/// <summary>QEMU's command line. Both instances get the same devices. Paths are relative to QEMU's directory.</summary>
internal static class QemuArguments
{
    /// <summary>The network cards take the slots from 3.</summary>
    private const int FirstDiskSlot = 8;

    private static readonly string[] Version2Devices =
    [
        // Each checkpoint would rebuild the second address space of SMM many times. Only Secure Boot needs it.
        "-machine", "smm=off",
        "-device", "VGA,addr=2", "-vnc", $"unix:{VmDirectory.VncSocketName}",
        "-device", "piix3-usb-uhci,addr=1.2", "-device", "usb-tablet",
        "-chardev", $"socket,id={GuestAgent.Id},path={QemuCommand.AgentSocketName},server=on,wait=off",
        "-device", "virtio-serial-pci,addr=10,max_ports=2",
        "-device", $"virtserialport,chardev={GuestAgent.Id},name=org.qemu.guest_agent.0",
        "-device", "i6300esb,addr=11",

        // A checkpoint would abort a QEMU that a panic has paused.
        "-device", "pvpanic", "-action", "panic=exit-failure",
    ];

    /// <summary>
    /// A checkpoint saves and loads 1,024 queues for each device with the interface of virtio 1.0, however many it uses. It also rebuilds
    /// the memory map twice for each table of MSI-X.
    /// </summary>
    private static readonly string[] LegacyVirtio =
    [
        .. new[] { "virtio-blk-pci", "virtio-net-pci", "virtio-serial-pci" }
            .SelectMany(device => new[] { "-global", $"{device}.disable-modern=on", "-global", $"{device}.vectors=0" }),
    ];

    public static IEnumerable<string> Of(VmMachine machine, KeeperState own, long token, VmNetworks networks) =>
    [
        "-machine", machine.Type ?? VmRules.NewestMachineType, "-nodefaults", "-no-user-config", "-display", "none",
        "-cpu", Processor(machine.Cpu), "-smp", $"{machine.Cpu.Cores}", "-m", $"{machine.Memory.Bytes}B",
        "-qmp", $"unix:{VmDirectory.MonitorSocketName},server=on,wait=off",
        "-chardev", "socket,id=console,path=console.sock,server=on,wait=off,logfile=console.log,logappend=on",
        "-serial", "chardev:console",
        .. machine.HardwareVersion > 1 ? Version2Devices : [],

        // A checkpoint would abort a QEMU whose guest is suspended to RAM. ActivityProbe wakes a guest that finds another way to sleep.
        .. machine.HardwareVersion > 1 || machine.HidesSuspend ? ["-global", "PIIX4_PM.disable_s3=1"] : Array.Empty<string>(),
        .. machine is { HardwareVersion: > 1, Offloads: false } ? LegacyVirtio : [],
        .. machine.Firmware == Firmware.Uefi ? ["-bios", "OVMF.fd", .. UefiFallback.QemuArguments] : Array.Empty<string>(),

        // The agent serves a secondary's disk only after its trigger is connected.
        .. own.IsSecondary ? machine.Disks.SelectMany((disk, i) => Trigger(disk, i, token)) : [],
        .. machine.Disks.SelectMany((disk, i) => Drive(disk, i, $"{disk.Uid}{ExportOf(own)}@{token}")),
        .. machine.Disks.SelectMany((disk, i) => DiskDevices(disk, i, machine.HardwareVersion)),
        .. networks.QemuArguments,
        .. machine.HasSeed ? SeedDisk.QemuArguments : [],
        .. own.IsSecondary || own.IsTarget ? ["-incoming", "defer"] : Array.Empty<string>(),
        .. own.IsSecondary ? CheckpointLog.QemuArguments : [],

        // Otherwise a guest could boot before QEMU has changed its user, and a target would resume it as soon as it has the memory.
        .. own.IsSecondary ? Array.Empty<string>() : ["-S"],
    ];

    private static string ExportOf(KeeperState own) => own.IsSecondary ? "/secondary" : own.IsTarget ? "/incoming" : "";

    /// <summary>QEMU has no such model. The two features for AES exceed that level, and QEMU drops them if a node lacks them.</summary>
    private static string Processor(CpuSpec cpu) => cpu.Model == CpuSpec.Version2Model
        ? "qemu64,cx16=on,lahf-lm=on,pni=on,popcnt=on,ssse3=on,sse4.1=on,sse4.2=on,aes=on,pclmulqdq=on,svm=off"
        : cpu.Model ?? CpuSpec.Version1Model;

    private static string[] Drive(VmDisk disk, int index, string export) =>
    [
        "-drive",
        $"if=none,id=disk-{disk.Name},node-name={DiskGrowth.NodeOf(index)},werror=stop,rerror=stop,discard=unmap,driver=raw,"
            + "file.driver=nbd,file.server.type=unix,"
            + $"file.server.path={VmDirectory.DiskSocketName(index)},file.export={export},file.reconnect-delay={VmDisks.ReconnectSeconds}"
            + (disk.Device == DiskDevice.Cdrom ? ",readonly=on" : ""),
    ];

    /// <summary>From version 2, each disk has its own PCI slot. So a further disk does not rename the guest's network cards.</summary>
    private static string[] DiskDevices(VmDisk disk, int index, int version)
    {
        string slot = version > 1 ? $",addr={FirstDiskSlot + index:x}" : "";
        string drive = $"drive=disk-{disk.Name},serial={disk.Name}" + (version > 1 || index == 0 ? $",bootindex={index + 1}" : "");
        return disk.Device == DiskDevice.Virtio ? ["-device", $"virtio-blk-pci,{drive}{slot},{VmDisks.Geometry}"] :
        [
            "-device", $"ich9-ahci,id=sata{index}{slot}",
            "-device", $"{(disk.Device == DiskDevice.Cdrom ? "ide-cd" : $"ide-hd,{VmDisks.Geometry}")},bus=sata{index}.0,{drive}",
        ];
    }

    /// <summary>
    /// A replication node that no device uses. QEMU empties its two images in each checkpoint, while both VMs are stopped. The upper image
    /// is the agent's trigger export, so that write is the disk's checkpoint. The images hold no data, so they need no flush.
    /// </summary>
    private static string[] Trigger(VmDisk disk, int index, long token) =>
    [
        // QEMU drops the upper image when it leaves the lockstep. As a node of its own, the connection stays until the takeover is done.
        "-blockdev",
        $"driver=nbd,node-name=trigger-export{index},server.type=unix,server.path={VmDirectory.DiskSocketName(index)},"
            + $"export={disk.Uid}/trigger@{token},cache.no-flush=on",
        "-drive", $"if=none,id=triggerbase{index},driver=null-co,size=1M,read-zeroes=on",
        "-drive",
        $"if=none,id=trigger{index},driver=replication,mode=secondary,top-id=trigger{index},"
            + $"file.driver=qcow,file.file=trigger-export{index},"
            + $"file.backing.driver=qcow,file.backing.file.driver=file,file.backing.file.filename={VmDisks.ScratchImageOf(index)},"
            + $"file.backing.file.cache.no-flush=on,file.backing.backing=triggerbase{index}",
    ];
}
