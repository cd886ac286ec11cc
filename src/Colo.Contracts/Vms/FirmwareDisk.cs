namespace Colo.Contracts;

/// <summary>
/// The disk with a VM's UEFI variables and the state of its TPM. The guest has no device for it. Placement, fencing, failovers, snapshots
/// and backups treat it like the other disks.
/// </summary>
public static class FirmwareDisk
{
    public const string Name = "firmware";

    public const int Bytes = 4 << 20;

    /// <summary>The settings of its new volume. It must fit into the pools of the first disk, and fail over together with it.</summary>
    public static ReplicatedVolumeSpec VolumeBeside(ReplicatedVolumeSpec first) => new()
    {
        Size = new(Bytes),
        Replicas = Math.Max(first.Replicas, 2),
        StoragePool = first.StoragePool,
        Buffer = new() { SizeLimit = new(8 * Bytes) },
        Failover = first.Failover with { RecoveryPoint = null },
        Snapshots = new() { MaxCount = first.Snapshots.MaxCount },
    };
}
