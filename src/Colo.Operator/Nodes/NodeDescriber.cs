using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Cluster;
using Colo.Operator.Vms.Room;

namespace Colo.Operator.Nodes;

/// <summary>Builds the status of a ColoNode. An unreachable node keeps its last pools and orphans.</summary>
internal sealed class NodeDescriber(
    ClusterWatch cluster, CopyLists lists, Orphans orphans, NodeConfigurator settings, TimeProvider time, VmRooms? rooms = null)
{
    /// <summary>A smaller change of the free space is not worth a write.</summary>
    private const double MinChangeRatio = 0.01;

    /// <summary>Enough for a message. A complete list would change with each pod.</summary>
    private const int MaxUsers = 5;

    /// <summary>Polling the planner's inventory would fill its cache, and a reconcile could then miss a new cordon.</summary>
    private readonly NodeInventory inventory = new(cluster, time);

    /// <summary>Lists the copies of all nodes at once, so that the delays of slow agents do not add up.</summary>
    public Task PrefetchAsync(IEnumerable<string> nodes, CancellationToken token) =>
        Task.WhenAll(nodes.Select(node => lists.GetAsync(node, token)));

    public async Task<ColoNodeStatus> DescribeAsync(string node, ColoNodeStatus before, CancellationToken token)
    {
        CopyList list = await lists.GetAsync(node, token);
        Orphan[] found = list.Copies is null
            ? [.. before.Orphans.Where(o => !cluster.HasVolume(o.Uid))]
            : await orphans.FindAsync(list.Copies, token);
        AgentNode agent = cluster.Agents.Describe(node);
        NodeFacts? facts = inventory.Facts()?.FirstOrDefault(f => f.Name == node);
        return before with
        {
            Online = agent.Answers,
            Cordoned = facts is { Schedulable: false },
            Excluded = facts is { Excluded: true },
            WithoutStorage = facts is { IsWithoutStorage: true },
            Network = agent.Answers ? settings.NetworkOf(node) : before.Network,
            Removed = RemovedNodes.IsUnregistered(cluster, node),
            Finalizer = VolumeFinalizers.OfNode(node),
            HasVolumes = HasVolumes(node),
            InUse = UsersOn(node),
            Pools = list.Copies is { } copies && agent.Status is { } report
                ? [.. report.Pools.Select(pool => Describe(pool, facts, copies, before))]
                : before.Pools,
            VmRoom = rooms?.FreeOn(node),
            Orphans = [.. found.Take(ColoNode.MaxOrphans)],
            Incomplete = found.Length > ColoNode.MaxOrphans ? $"only {ColoNode.MaxOrphans} orphans are listed" : list.Incomplete,
        };
    }

    public bool HasVolumes(string node)
    {
        string finalizer = VolumeFinalizers.OfNode(node);
        return cluster.Volumes.Any(volume => volume.Metadata.Finalizers?.Contains(finalizer) == true);
    }

    public string[] UsersOn(string node)
    {
        AgentNode agent = cluster.Agents.Describe(node);
        HashSet<string> connected = [.. agent.Volumes.Where(copy => agent.Answers && copy.GuestConnections > 0).Select(copy => copy.Uid)];
        return
        [
            .. cluster.Volumes
                .Where(volume => volume.Value.Status is { } status && status.CurrentPrimary == node
                    && (status.Consumers is { Count: > 0 } || connected.Contains(volume.Value.DataUid)))
                .Select(volume => Printable.Of(UserOf(volume.Value), VolumeStatus.MaxTextLength))
                .Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal).Take(MaxUsers),
        ];
    }

    private static string UserOf(ReplicatedVolume volume) =>
        volume.Metadata.Labels?.GetValueOrDefault(VmVolumes.VmLabel) is { } vm ? $"the VM {volume.Metadata.Namespace}/{vm}"
        : volume.Metadata.Annotations?.GetValueOrDefault(DriverMarks.ClaimAnnotation) is { } claim ? $"the pods of the claim {claim}"
        : $"the guest of the volume {volume.Metadata.Namespace}/{volume.Metadata.Name}";

    private static NodePool Describe(PoolStatus pool, NodeFacts? facts, IReadOnlyList<PoolCopy> copies, ColoNodeStatus before)
    {
        NodePool now = new(
            pool.Name,
            Math.Max(0, pool.TotalBytes),
            Math.Max(0, pool.FreeBytes),
            Math.Max(0, facts?.Pools.GetValueOrDefault(pool.Name)?.FreeBytes ?? 0),
            copies.Count(c => c.Pool == pool.Name),
            pool.Healthy ? null : Printable.Of(pool.Message, VolumeStatus.MaxTextLength),
            Math.Max(0, pool.SnapshotBytes),
            pool.Overcommitted)
        {
            CapacityBytes = pool.IsThin ? pool.CapacityBytes : null,
            MinFreeBytes = pool.MinFreeBytes > 0 ? pool.MinFreeBytes : null,
            RepairedBlocks = pool.HasRepairedBlocks
                ? pool.RepairedBlocks
                : before.Pools.FirstOrDefault(old => old.Name == pool.Name)?.RepairedBlocks,
        };
        bool IsClose(long left, long right) => Math.Abs(left - right) <= now.TotalBytes * MinChangeRatio;
        return before.Pools.FirstOrDefault(old => (old.Name, old.Copies, old.Fault) == (now.Name, now.Copies, now.Fault)
            && IsClose(old.TotalBytes, now.TotalBytes) && IsClose(old.FreeBytes, now.FreeBytes) && IsClose(old.RoomBytes, now.RoomBytes)
            && IsClose(old.SnapshotBytes, now.SnapshotBytes)
            && (old.Overcommitted, old.RepairedBlocks) == (now.Overcommitted, now.RepairedBlocks)
            && (old.CapacityBytes, old.MinFreeBytes, old.IsBelowMinimum()) == (now.CapacityBytes, now.MinFreeBytes, now.IsBelowMinimum()))
            ?? now;
    }
}
