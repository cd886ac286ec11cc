using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Hosting;
using Prometheus;

namespace Colo.Agent.Metrics;

public sealed class NodeMetrics
{
    private static readonly string[] Node = ["node"];

    private readonly AgentOptions options;
    private readonly PoolProbe pools;
    private readonly NodeLease lease;
    private readonly CertificateFiles certificates;
    private readonly PeerNames peers;
    private readonly CollectorRegistry registry;
    private readonly Gauge poolHealthy;
    private readonly Gauge poolFree;
    private readonly Gauge poolTotal;
    private readonly Gauge poolMinFree;
    private readonly Gauge poolCapacity;
    private readonly Gauge poolReserved;
    private readonly Gauge snapshots;
    private readonly Gauge snapshotRoom;
    private readonly Gauge snapshotHeadroom;
    private readonly Gauge leaseHeld;
    private readonly Gauge certificateEnd;
    private readonly Counter repaired;
    private readonly Counter refused;

    public NodeMetrics(
        AgentOptions options, PoolProbe pools, NodeLease lease, CertificateFiles certificates, PeerNames peers, CollectorRegistry registry)
    {
        (this.options, this.pools, this.lease, this.certificates, this.peers) = (options, pools, lease, certificates, peers);
        this.registry = registry;
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        string[] pool = [.. Node, "pool"];
        poolHealthy = make.CreateGauge("colo_pool_healthy", "1 if the last small write and fdatasync succeeded in time", pool);
        poolFree = make.CreateGauge("colo_pool_free_bytes", "free bytes of the pool's file system", pool);
        poolTotal = make.CreateGauge("colo_pool_total_bytes", "size of the pool's file system", pool);
        poolMinFree = make.CreateGauge("colo_pool_min_free_bytes", "free space below which the pool gets no new copy", pool);
        poolCapacity = make.CreateGauge("colo_pool_capacity_bytes", "size of the pool times its ratio of overcommitment", pool);
        poolReserved = make.CreateGauge("colo_pool_reserved_bytes", "space of the pool's copies, their checksums and their buffers", pool);
        snapshots = make.CreateGauge("colo_pool_snapshot_bytes", "space that snapshots take in the pool", pool);
        snapshotRoom = make.CreateGauge(
            "colo_pool_snapshot_room_bytes", "space by which snapshots can still grow, or 0 if the pool has none. Can be negative", pool);
        snapshotHeadroom = make.CreateGauge("colo_pool_snapshot_headroom_bytes", "room below which new snapshots are refused", pool);
        repaired = make.CreateCounter(
            "colo_pool_repaired_blocks_total", "damaged blocks that were repaired on the pool's disk. Only a new disk resets it", pool);
        leaseHeld = make.CreateGauge("colo_agent_lease_held", "1 if the node's Lease was renewed at the last attempt", Node);
        certificateEnd = make.CreateGauge("colo_certificate_expiry_timestamp_seconds", "when the agent's certificate expires", Node);
        refused = make.CreateCounter(
            "colo_tls_refused_total", "peers rejected because of their certificates, by kind of connection", [.. Node, "where"]);
    }

    public void Register() => registry.AddBeforeCollectCallback(Copy);

    private void Copy()
    {
        IReadOnlyCollection<PoolHealth> needed = pools.All;
        foreach (string name in options.Pools.Keys.Except(needed.Select(pool => pool.Name), StringComparer.Ordinal))
        {
            Gauge[] gauges = [poolHealthy, poolFree, poolTotal, poolMinFree, poolCapacity, poolReserved, snapshots, snapshotRoom];
            Array.ForEach([.. gauges, snapshotHeadroom], gauge => gauge.RemoveLabelled(options.NodeName, name));
            repaired.RemoveLabelled(options.NodeName, name);
        }

        foreach (PoolHealth pool in needed)
        {
            PoolLimits limits = options.LimitsOf(pool.Name);
            string[] labels = [options.NodeName, pool.Name];
            poolHealthy.WithLabels(labels).Set(pool.IsHealthy ? 1 : 0);
            poolFree.WithLabels(labels).Set(pool.FreeBytes);
            poolTotal.WithLabels(labels).Set(pool.TotalBytes);
            poolMinFree.WithLabels(labels).Set(pool.MinFreeBytes);
            poolCapacity.WithLabels(labels).Set(Math.Max(pool.TotalBytes, limits.CapacityOf(pool.TotalBytes)));
            poolReserved.WithLabels(labels).Set(pools.Spaces[pool.Name].Reservations().Sum(copy => copy.ReservedBytes));
            snapshots.WithLabels(labels).Set(pool.Snapshots.UsedBytes);
            snapshotRoom.WithLabels(labels).Set(pool.Snapshots.RoomBytes);
            snapshotHeadroom.WithLabels(labels).Set(pool.Snapshots.HeadroomBytes);
            if (pool.RepairedBlocks is { } count)
            {
                if (count < repaired.WithLabels(labels).Value)
                {
                    repaired.RemoveLabelled(labels);
                }

                repaired.WithLabels(labels).IncTo(count);
            }
        }

        if (lease.State != NodeLeaseState.None)
        {
            leaseHeld.WithLabels(options.NodeName).Set(lease.State == NodeLeaseState.Held ? 1 : 0);
        }

        if (certificates.IsEnabled)
        {
            certificateEnd.WithLabels(options.NodeName).Set(new DateTimeOffset(certificates.Current.NotAfter).ToUnixTimeSeconds());
            foreach (string where in new[] { PeerNames.Grpc, PeerNames.Replication, PeerNames.Outgoing, PeerNames.Guest })
            {
                refused.WithLabels(options.NodeName, where).IncTo(peers.Refusals.GetValueOrDefault(where));
            }
        }
    }
}
