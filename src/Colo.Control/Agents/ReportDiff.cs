using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Detects changes that need a reconcile. It compares whole reports, so a new field counts unless it is cleared here. Counters are cleared,
/// because they change constantly.
/// </summary>
internal static class ReportDiff
{
    public static bool Differs(VolumeStatus before, VolumeStatus now) =>
        !before.Equals(now) && !WithoutCounters(before).Equals(WithoutCounters(now));

    public static bool Differs(NodeStatus before, NodeStatus now) => !CommonToAllVolumes(before).Equals(CommonToAllVolumes(now));

    private static VolumeStatus WithoutCounters(VolumeStatus report)
    {
        VolumeStatus rest = new(report)
        {
            Io = null,
            BufferedBytes = 0,
            BytesOutOfSync = 0,
            UncheckpointedSeconds = 0,
            SnapshotsUsedBytes = 0,
            DataBytes = 0,
            GuestConnections = Math.Sign(report.GuestConnections),
            Epoch = 0,
            CheckpointSequence = 0,
            LastCheckpoint = null,
            LastPause = null,
        };
        rest.Fill?.DoneBytes = 0;
        rest.SavedBlocks = report.SavedBlocks is { } saved ? new() { Blocks = Math.Sign(saved.Blocks) } : null;
        rest.Checksums?.CoveredBytes = report.Checksums.CoveredPercentOf(report.SizeBytes) / 100;
        foreach (ResyncReport resync in rest.Peers.Select(peer => peer.Resync).Append(rest.Resync).OfType<ResyncReport>())
        {
            (resync.DoneBytes, resync.TotalBytes, resync.BytesPerSecond) = (0, 0, 0);
        }

        foreach (PeerReport peer in rest.Peers)
        {
            peer.ClearBytesOutOfSync();
        }

        if (rest.Verify is { } verify)
        {
            (verify.CheckedBytes, verify.DifferentBytes) = (0, Math.Sign(verify.DifferentBytes));
            (verify.RepairedBytes, verify.UnsavedBytes) = (0, Math.Sign(verify.UnsavedBytes));
        }

        return rest;
    }

    /// <summary>A change of the node reconciles each of its volumes. So its free space and its lists of volumes do not count.</summary>
    private static NodeStatus CommonToAllVolumes(NodeStatus report)
    {
        NodeStatus rest = new(report) { BufferMemoryBytes = 0, BufferMemoryReservedBytes = 0, FreeVolumes = 0 };
        rest.Fronts.Clear();
        rest.LinkAddresses.Clear();
        rest.UnreachableVolumes.Clear();
        rest.GuestVolumes.Clear();
        rest.DeadMounts.Clear();
        foreach (PoolStatus pool in rest.Pools)
        {
            (pool.FreeBytes, pool.TotalBytes, pool.ProvisionedBytes, pool.ProbeLatency) = (0, 0, 0, null);
            (pool.SnapshotBytes, pool.LacksSnapshotRoom, pool.Overcommitted) = (0, false, false);
            (pool.CapacityBytes, pool.MinFreeBytes) = (0, 0);
            pool.ClearRepairedBlocks();
        }

        return rest;
    }
}
