using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Arguments are already validated. The fuzzer implements this interface to check that. A failed call throws
/// <see cref="VolumeFaultException"/>.
/// </summary>
public interface IReplicaRegistry
{
    /// <summary>Cancellation only ends the wait. Work that has begun is completed.</summary>
    Task<(VolumeStatus Status, bool Created)> PrepareAsync(ReplicaSpec spec, CreatePolicy policy, CancellationToken token);

    Task<VolumeStatus> StartAsync(VolumeRef volume, PeerSpec? peer, ResyncMode resync, CancellationToken token);

    Task<CheckpointReply> CheckpointAsync(VolumeRef volume, CancellationToken token);

    Task<VolumeStatus> StartVerifyAsync(VolumeRef volume, string id, long bytesPerSecond, IReadOnlyList<BlockRange> first);

    ReplicaError? GetError(VolumeRef volume);

    Task<VolumeStatus> StopAsync(
        VolumeRef volume, bool failover, RecoveryTarget recovery, bool waitForSecondary, CancellationToken token);

    Task<CheckPromotionReply> CheckPromotionAsync(
        VolumeRef volume, RecoveryTarget recovery, bool acceptDataLoss, CancellationToken token);

    Task<VolumeStatus> AttachSecondaryAsync(VolumeRef volume, PeerSpec? peer, ResyncMode resync, bool wait, CancellationToken token);

    Task<VolumeStatus> DetachSecondaryAsync(VolumeRef volume, string node, CancellationToken token);

    Task ReleaseAsync(VolumeRef volume, CancellationToken token);

    Task DeleteAsync(DeleteRequest request, CancellationToken token);

    /// <summary>The current status of one replica, or of all if the UID is empty.</summary>
    IReadOnlyList<VolumeStatus> Status(string uid);

    int Count { get; }

    /// <inheritdoc cref="GuestEndpoints.VolumesThatMustStay"/>
    IReadOnlyList<string> VolumesThatMustStay();

    /// <inheritdoc cref="GuestEndpoints.FindStall"/>
    StalledDisk? FindStall(string uid, long fencingToken);

    /// <summary>The pool space that the disks and buffers may grow to.</summary>
    long ProvisionedBytes(string pool);

    VolumeCounters? Counters(string uid);
}
