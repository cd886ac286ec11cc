namespace Colo.Contracts;

// This file defines the fields of a VM's spec, in the same way as ReplicatedVolumeSpec.cs. Run `make crds` after a change.

/// <summary>Desired state of a VM.</summary>
public sealed record VmSpec
{
    /// <summary>
    /// If true, the VM runs, and boots again whenever it has ended. If you set it to false, the guest gets a minute to shut down.
    /// </summary>
    public bool Running { get; init; } = true;

    /// <summary>The virtual processor.</summary>
    public CpuSpec Cpu { get; init; } = new();

    /// <summary>Memory of the guest, such as 2Gi. In mode Lockstep, each of the two nodes needs twice as much.</summary>
    [Bounds(Min = "16Mi", Max = "1Ti")]
    public required ByteQuantity Memory { get; init; }

    /// <summary>The disks. The VM boots from the first one.</summary>
    [Items(Min = 1, Max = VmRules.MaxDisks)]
    public required IReadOnlyList<VmDiskSpec> Disks { get; init; }

    /// <summary>The network interfaces. Each is connected to a layer 2 network that both nodes have.</summary>
    [Items(Max = 4)]
    public IReadOnlyList<VmNetworkSpec> Networks { get; init; } = [];

    /// <summary>Behaviour of the VM if its node is lost.</summary>
    public ProtectionSpec Protection { get; init; } = new();
}

public sealed record CpuSpec
{
    /// <summary>Number of virtual processors.</summary>
    [Bounds(Min = "1", Max = "64")]
    public int Cores { get; init; } = 1;

    /// <summary>A CPU model of QEMU that both nodes support, such as Skylake-Server-v4 or EPYC-v4.</summary>
    [Text(63, Pattern = "^[A-Za-z0-9][-A-Za-z0-9_.]*$", Allowed = "the name of a CPU model of QEMU")]
    public string Model { get; init; } = "qemu64";
}

public sealed record VmDiskSpec
{
    /// <summary>Name of the disk. The guest sees it as the serial number.</summary>
    [Text(20, Pattern = VolumeRules.NamePattern, Allowed = VmRules.DeviceNameAllowed)]
    public required string Name { get; init; }

    /// <summary>Name of a ReplicatedVolume in the same namespace. It must not take checkpoints of its own.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public required string Volume { get; init; }
}

public sealed record VmNetworkSpec
{
    /// <summary>Name of the interface.</summary>
    [Text(20, Pattern = VolumeRules.NamePattern, Allowed = VmRules.DeviceNameAllowed)]
    public required string Name { get; init; }

    /// <summary>Name of a Linux bridge that exists on the nodes.</summary>
    [Text(15, Pattern = "^[A-Za-z0-9][-A-Za-z0-9_.]*$", Allowed = "the name of a network interface")]
    public string? Bridge { get; init; }

    /// <summary>Name of a NetworkAttachmentDefinition of Multus in the same namespace. It must pass frames of any MAC address.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a NetworkAttachmentDefinition in the same namespace")]
    public string? NetworkAttachmentDefinition { get; init; }

    /// <summary>MAC address of the interface. The default is derived from the VM's UID and the name of the interface.</summary>
    [Text(17, Pattern = "^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$", Allowed = "a unicast address in lower case, such as 52:54:00:77:00:10")]
    public string? Mac { get; init; }

    /// <summary>The network card that the guest sees.</summary>
    public NetworkModel Model { get; init; } = NetworkModel.Virtio;
}

public enum NetworkModel
{
    /// <summary>The guest needs a driver for virtio-net.</summary>
    Virtio,

    /// <summary>An emulated Intel card.</summary>
    E1000,
}

public sealed record ProtectionSpec
{
    /// <summary>Level of protection. You can change it while the VM runs.</summary>
    public ProtectionMode Mode { get; init; } = ProtectionMode.Restart;

    /// <summary>If true, a VM of mode Lockstep runs without its secondary VM. It is restarted if its node is lost.</summary>
    public bool Suspended { get; init; }

    /// <summary>Longest time between two checkpoints in mode Lockstep. A packet that the guest sends causes one sooner.</summary>
    [Bounds(Min = "10ms", Max = "1m")]
    public Duration CheckpointInterval { get; init; } = Duration.FromSeconds(1);

    /// <summary>
    /// If true, a packet leaves without a checkpoint if both VMs have sent it. That is faster, but QEMU does not compare some answers to a
    /// client that reuses its port, so a failover can lose writes that they confirmed. A change replaces the secondary VM.
    /// </summary>
    public bool ComparePackets { get; init; }

    /// <summary>
    /// Time for which the secondary VM may be silent before the primary VM continues without it. The loss of the primary's node is decided
    /// by the volumes, with their own spec.failover.
    /// </summary>
    [Bounds(Min = "1s", Max = "5m")]
    public Duration HeartbeatTimeout { get; init; } = Duration.FromSeconds(3);
}

public enum ProtectionMode
{
    /// <summary>The VM boots again on the other node of its disks.</summary>
    Restart,

    /// <summary>A secondary VM runs on the other node and continues. Open TCP connections survive.</summary>
    Lockstep,
}
