using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

public static class ResourceVolumes
{
    /// <summary>A volume with status and managed fields has about 10 KiB.</summary>
    private const int MaxObjectBytes = 64 << 10;

    public static ResourceType<ReplicatedVolume> Type { get; } =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, "replicatedvolumes",
            VolumeDocument.JsonOptions) { Kind = ReplicatedVolume.KindName, MaxObjectBytes = MaxObjectBytes };

    public static VolumeId Id(this Resource<ReplicatedVolume> volume) => new(volume.Key.Namespace, volume.Key.Name, volume.Value.DataUid);
}
