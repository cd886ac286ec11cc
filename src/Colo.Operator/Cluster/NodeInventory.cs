using System.Collections.Immutable;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

public sealed class NodeInventory(ClusterWatch cluster, TimeProvider time)
{
    /// <summary>
    /// Label on a Node. Set it to <c>true</c> to exclude the node from holding copies, as <c>kubectl colo evacuate</c> does.
    /// </summary>
    public const string ExcludedLabel = "colo.dev/excluded";

    /// <summary>Annotation on a Node. Set it to <c>true</c> to let one drain end although volumes or VMs still need the node.</summary>
    public const string AllowDrainAnnotation = "colo.dev/allow-drain";

    private static readonly TimeSpan Freshness = TimeSpan.FromSeconds(1);

    /// <summary>Ends the reservation if the agent never reports the new replica.</summary>
    private static readonly TimeSpan ReservationTimeout = TimeSpan.FromMinutes(1);

    private readonly Lock guard = new();

    private readonly Dictionary<(string Node, string Uid), (ReplicatedVolumeSpec Spec, long DataBytes, long Since)> reservations = [];

    /// <summary>Growths that the cached records may not show yet, by UID.</summary>
    private readonly Dictionary<string, (long SizeBytes, long Since)> growths = new(StringComparer.Ordinal);
    private ImmutableArray<NodeFacts>? latest;
    private long madeAt;
    private long nodeChanges;

    /// <summary>Null until all nodes are known.</summary>
    public IReadOnlyList<NodeFacts>? Facts()
    {
        if (!cluster.Synced.IsCompletedSuccessfully)
        {
            return null;
        }

        lock (guard)
        {
            return Current();
        }
    }

    /// <summary>Reserves space, so that concurrent placements do not overcommit a pool.</summary>
    /// <param name="dataBytes">See <see cref="NodeFacts.IncomingBytes"/>.</param>
    /// <returns>False: other volumes took the space since planning. Nothing is reserved.</returns>
    public bool TryReserve(string uid, ReplicatedVolumeSpec spec, IEnumerable<string> names, long dataBytes)
    {
        lock (guard)
        {
            string[] nodes = [.. names.Where(n => !Reports(n, uid))];
            if (nodes.Count(n => reservations.Remove((n, uid))) > 0)
            {
                // The volume may have grown since.
                latest = null;
            }

            ImmutableArray<NodeFacts> facts = Current();
            if (facts.Any(f => nodes.Contains(f.Name) && !(f with { IncomingBytes = dataBytes }).HasRoomFor(spec)))
            {
                return false;
            }

            foreach (string node in nodes)
            {
                reservations[(node, uid)] = (spec, dataBytes, time.GetTimestamp());
            }

            latest = [.. facts.Select(f => nodes.Contains(f.Name) ? f.WithCopyOf(spec, dataBytes) : f)];
            return true;
        }
    }

    /// <summary>Reserves the increase on every node that has a copy. Call this before the record gets the size.</summary>
    /// <returns>False: other volumes took the space since planning. Nothing is reserved.</returns>
    public bool TryReserveGrowth(VolumeInput planned, long sizeBytes)
    {
        lock (guard)
        {
            VolumeInput now = planned with { Candidates = Current() };
            if (planned.Nodes.Any(c => c.SizeBytes > 0 && planned.MaxSizeOf(c) >= sizeBytes && now.MaxSizeOf(c) < sizeBytes))
            {
                return false;
            }

            growths[planned.Uid] = (sizeBytes, time.GetTimestamp());
            latest = null;
            return true;
        }
    }

    /// <summary>Otherwise the volume's own reservation would count against its next attempt.</summary>
    public void CancelGrowth(string uid)
    {
        lock (guard)
        {
            growths.Remove(uid);
            latest = null;
        }
    }

    private ImmutableArray<NodeFacts> Current()
    {
        if (latest is not { } facts || time.GetElapsedTime(madeAt) >= Freshness || nodeChanges != cluster.NodeChanges)
        {
            nodeChanges = cluster.NodeChanges;
            latest = facts = Make();
            madeAt = time.GetTimestamp();
        }

        return facts;
    }

    private bool Reports(string node, string uid) => cluster.Agents.NodesOf(uid).Contains(node);

    private ImmutableArray<NodeFacts> Make()
    {
        reservations.RemoveWhere(p => Reports(p.Key.Node, p.Key.Uid) || time.GetElapsedTime(p.Value.Since) > ReservationTimeout);
        growths.RemoveWhere(p => time.GetElapsedTime(p.Value.Since) > ReservationTimeout);
        Dictionary<string, long> promised = cluster.Volumes.DistinctBy(v => v.Value.DataUid, StringComparer.Ordinal).ToDictionary(
            v => v.Value.DataUid,
            v => Math.Max(v.Value.Status?.MinSizeBytes ?? 0, growths.GetValueOrDefault(v.Value.DataUid).SizeBytes),
            StringComparer.Ordinal);
        Dictionary<string, V1Node> nodes = cluster.Nodes.ToDictionary(n => n.Metadata.Name, n => n.Value, StringComparer.Ordinal);
        ILookup<string, Resource<ReplicatedVolume>> primaries =
            cluster.Volumes.ToLookup(v => v.Value.Status?.CurrentPrimary ?? "", StringComparer.Ordinal);
        ILookup<string, Resource<ReplicatedVolume>> secondaries = cluster.Volumes
            .SelectMany(volume => volume.Value.Status?.Secondaries() ?? [], (volume, copy) => (copy.Node, volume))
            .ToLookup(copy => copy.Node, copy => copy.volume, StringComparer.Ordinal);

        // A reachable agent counts even without a Node object, because a cluster without kubelets has none.
        IEnumerable<string> names =
            nodes.Keys.Union(cluster.Agents.Nodes.Where(n => cluster.Agents.Describe(n).Answers), StringComparer.Ordinal);
        return
        [
            .. names.Order(StringComparer.Ordinal).Select(name => Describe(name, nodes.GetValueOrDefault(name), promised, secondaries) with
            {
                IsRemoved = nodes.Count > 0 && !nodes.ContainsKey(name),
                Primaries = primaries[name].Count(),
                Secondaries = secondaries[name].Count(),
            }),
        ];
    }

    private NodeFacts Describe(
        string name, V1Node? node, Dictionary<string, long> promised, ILookup<string, Resource<ReplicatedVolume>> secondaries)
    {
        AgentNode agent = cluster.Agents.Describe(name);
        ILookup<string, VolumeStatus> volumes = agent.Volumes.ToLookup(v => v.Pool, StringComparer.Ordinal);
        Dictionary<string, string> labels = new(node?.Metadata.Labels ?? new Dictionary<string, string>(), StringComparer.Ordinal);
        labels.TryAdd("kubernetes.io/hostname", name);
        NodeFacts facts = new(name)
        {
            Labels = labels,
            AgentAnswers = agent.Answers,
            IsAgentOutdated = agent.Status is { IsOutdated: true },
            Schedulable = node?.IsDraining() != true,
            IsAvoided = node?.IsAvoided() == true,
            Excluded = node is not null && cluster.IsExcluded(node),
            IsWithoutStorage = node is not null && !cluster.IsStorageNode(node),
            FreeBufferMemoryBytes = agent.Status is { HasBufferMemoryBytes: true } status
                ? status.BufferMemoryBytes - status.BufferMemoryReservedBytes
                : null,
            FreeVolumes = agent.Status is { HasFreeVolumes: true } reported ? reported.FreeVolumes : null,
            UnreachableVolumes = agent is { Answers: true, Status: { } now } ? now.UnreachableVolumes : [],
            Pools = (agent.Status?.Pools ?? []).ToDictionary(
                p => p.Name,
                p => Describe(p, volumes[p.Name], promised) with
                {
                    SpareBytes = p.FreeBytes - p.MinFreeBytes
                        - (p.IsThin ? secondaries[name].Sum(v => IncomingBytes(v.Value, name, p)) : 0),
                },
                StringComparer.Ordinal),
        };
        return reservations.Where(p => p.Key.Node == name).Aggregate(facts, (f, p) => f.WithCopyOf(p.Value.Spec, p.Value.DataBytes));
    }

    /// <summary>The data that a running move or resync has yet to write into this pool.</summary>
    private long IncomingBytes(ReplicatedVolume volume, string node, PoolStatus pool)
    {
        bool receives = volume.Spec.StoragePool == pool.Name && !reservations.ContainsKey((node, volume.DataUid))
            && !volume.Status!.Candidates().Contains(node);
        long DataOn(string copy) => cluster.Agents.LastReport(copy, volume.DataUid)?.DataBytes ?? 0;
        return receives ? Math.Clamp(DataOn(volume.Status!.CurrentPrimary) - DataOn(node), 0, VolumeRules.MaxSizeBytes) : 0;
    }

    /// <summary>A new volume is reported at once, and the sum for its pool later.</summary>
    /// <param name="promised">By UID, the size to which a smaller copy will grow.</param>
    private static PoolFacts Describe(PoolStatus pool, IEnumerable<VolumeStatus> volumes, Dictionary<string, long> promised)
    {
        long takenBytes = Math.Max(pool.ProvisionedBytes, volumes.Sum(v => v.SizeBytes))
            + volumes.Sum(v => Math.Clamp(promised.GetValueOrDefault(v.Uid) - v.SizeBytes, 0, VolumeRules.MaxSizeBytes));
        return new(pool.RoomAfter(takenBytes), pool.Healthy)
        {
            MaxFileBytes = pool.MaxFileBytes > 0 ? pool.MaxFileBytes : long.MaxValue,
            ChecksumBytes = pool.ChecksumRoomAfter(takenBytes),
        };
    }
}
