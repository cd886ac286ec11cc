using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Cluster;

namespace Colo.Operator.DeadMounts;

/// <summary>Why a pod with a dead mount is not deleted now.</summary>
/// <param name="Reason">The reason of the condition MountDead.</param>
internal sealed record PodHold(string Reason, string Advice);

/// <summary>Decides whether a pod with a dead mount is deleted.</summary>
internal static class ReplacementRules
{
    public static readonly PodHold Ending = new(MountDeadReason.PodEnding, "The pod is being deleted, and its successor gets a new mount");

    /// <summary>A pool counts as full below this much free space, or below a twentieth of its size if that is less.</summary>
    private const long EnoughFreeBytes = 1L << 30;
    private const int EnoughFreeDivisor = 20;

    /// <summary>Returns why a new pod would fail too, or null. A full secondary only degrades the volume.</summary>
    public static PodHold? OfVolume(ReplicatedVolume volume, AgentNode? primary)
    {
        PoolStatus? pool = primary is { Answers: true }
            ? primary.Status?.Pools.FirstOrDefault(p => p.Healthy && p.Name == volume.Spec.StoragePool)
            : null;
        ByteQuantity enough = new(Math.Min(EnoughFreeBytes, (pool?.TotalBytes ?? 0) / EnoughFreeDivisor));
        if (pool?.FreeBytes < enough.Bytes)
        {
            return new(
                MountDeadReason.PoolFull,
                $"The pool {pool.Name} of {primary!.Node} is full. Make {enough.ToDisplayString()} available there");
        }

        if (pool is { LacksSnapshotRoom: true } && primary!.Volumes.Any(copy => copy.Uid == volume.DataUid && copy.Snapshots > 0))
        {
            return new(
                MountDeadReason.PoolFull,
                $"Snapshots have used up their room in the pool {pool.Name} of {primary.Node}. Delete snapshots, or grow the pool");
        }

        return pool is null || volume.Status is null || !StatusEvents.IsServed(volume.Status)
            ? new(MountDeadReason.VolumeNotReady, "The volume must become Ready first")
            : null;
    }

    /// <returns>Null: delete the pod.</returns>
    public static PodHold? OfPod(ClaimUser pod, PodHold? ofVolume, bool mayDelete, bool isBackingOff)
    {
        if (pod.IsEnding)
        {
            return Ending;
        }

        if (ofVolume is not null)
        {
            string next = mayDelete && pod.HasController ? "The operator then replaces the pod" : "Then delete the pod";
            return ofVolume with { Advice = $"{ofVolume.Advice}. {next}" };
        }

        return !pod.HasController ? new(MountDeadReason.NoController, "Delete the pod and create it again, because it has no controller")
            : !mayDelete ? new(
                MountDeadReason.ReplacementOff, "Delete the pod. With the chart's value csi.freePodsOfLostNodes, the operator does that")
            : isBackingOff ? new(MountDeadReason.BackOff, "The previous pod failed too, so the operator waits before it replaces this one")
            : null;
    }

    public static string Describe(MountFault fault) => fault switch
    {
        MountFault.DeviceLost => "its device was lost, for example because agent and keeper ended together",
        MountFault.AccessRevoked => "its device was revoked, because the node lost the volume or writes may have been lost",
        MountFault.FilesystemStopped => "its filesystem has stopped after an error",
        _ => "its mount has failed",
    };
}
