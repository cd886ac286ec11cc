using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

public static class ResourceVolumes
{
    /// <summary>Each worker may read a record at the same time.</summary>
    internal const int MaxRecordReplyBytes = 4 * MaxObjectBytes;

    /// <summary>A volume with status has about 4 KiB.</summary>
    private const int MaxObjectBytes = 64 << 10;

    public static ResourceType<ReplicatedVolume> Type { get; } =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, "replicatedvolumes", VolumeDocument.JsonOptions)
        {
            Kind = ReplicatedVolume.KindName,
            MaxObjectBytes = MaxObjectBytes,

            // A new volume reserves the room for its status.
            MinObjectBytes = 24 << 10,
            MaxTenantBytes = MemoryBudget.HeapBytes / 6,
            Budget = new(MemoryBudget.HeapBytes * 3 / 10),
            IsInUse = volume => volume.Status?.RecordRevision is not null,
        };

    public static VolumeId Id(this Resource<ReplicatedVolume> volume) => new(volume.Key.Namespace, volume.Key.Name, volume.Value.DataUid);
}
