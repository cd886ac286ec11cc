using Mode = Colo.Csi.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Colo.Csi;

/// <summary>The ways in which a pod can use a volume.</summary>
public static class VolumeCapabilities
{
    public const string Ext4 = "ext4";
    public const string Xfs = "xfs";

    /// <summary>Returns null if the capability is supported. Otherwise returns sentences that say what to change.</summary>
    public static string? WhyUnsupported(VolumeCapability? capability) => capability switch
    {
        null => "The volume capability is missing.",
        { Block: null, Mount: null } => "The volume capability must specify a block device or a filesystem.",
        { AccessMode: null or { Mode: Mode.Unknown } } => "The volume capability has no access mode.",
        { AccessMode.Mode: Mode.MultiNodeMultiWriter, Mount: not null } =>
            "ReadWriteMany needs volumeMode Block, because two nodes that mount one filesystem would destroy it. "
            + "Use ReadWriteOnce for a filesystem.",
        { AccessMode.Mode: Mode.SingleNodeReaderOnly, Block: not null } =>
            "A raw block device cannot have a read-only access mode. Use ReadWriteOnce, and set readOnly in the pod's volume.",
        _ when !IsShared(capability) && !IsSingleNode(capability.AccessMode.Mode) =>
            "ReadOnlyMany and similar access modes are not supported. "
            + "Use ReadWriteOnce, ReadWriteOncePod, or ReadWriteMany with volumeMode Block.",
        { Mount: { FsType: not ("" or Ext4 or Xfs) } mount } =>
            $"The filesystem type '{mount.FsType}' is not supported. Use a StorageClass whose csi.storage.k8s.io/fstype is ext4 or xfs.",
        _ => null,
    };

    /// <summary>True if two nodes may use the volume at once, as a VM does during a live migration.</summary>
    public static bool IsShared(VolumeCapability capability) => capability.AccessMode?.Mode == Mode.MultiNodeMultiWriter;

    public static string FilesystemOf(VolumeCapability.Types.MountVolume mount) => mount.FsType.Length == 0 ? Ext4 : mount.FsType;

    private static bool IsSingleNode(Mode mode) =>
        mode is Mode.SingleNodeWriter or Mode.SingleNodeReaderOnly or Mode.SingleNodeSingleWriter or Mode.SingleNodeMultiWriter;
}
