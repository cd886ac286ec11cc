using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Hosting;
using Prometheus;

namespace Colo.Agent.Metrics;

public sealed class NodeMetrics(
    AgentOptions options, PoolProbe pools, NodeLease lease, CertificateFiles certificates, PeerNames peers, MetricFactory make)
{
    private static readonly string[] Node = ["node"];
    private static readonly string[] Pool = [.. Node, "pool"];

    private readonly GaugeTable<PoolHealth> gauges = new(make);
    private readonly Gauge leaseHeld =
        make.CreateGauge("colo_agent_lease_held", "1 if the node's Lease was renewed at the last attempt", Node);
    private readonly Gauge certificateEnd =
        make.CreateGauge("colo_certificate_expiry_timestamp_seconds", "when the agent's certificate expires", Node);
    private readonly Counter repaired = make.CreateCounter(
        "colo_pool_repaired_blocks_total", "damaged blocks that were repaired on the pool's disk. Only a new disk resets it", Pool);
    private readonly Counter refused = make.CreateCounter(
        "colo_tls_refused_total", "peers rejected because of their certificates, by kind of connection", [.. Node, "where"]);

    public void Register(CollectorRegistry registry)
    {
        gauges.CreateGauge(
            "colo_pool_healthy", "1 if the last small write and fdatasync succeeded in time", Pool, p => p.IsHealthy ? 1 : 0);
        gauges.CreateGauge("colo_pool_free_bytes", "free bytes of the pool's file system", Pool, p => p.FreeBytes);
        gauges.CreateGauge("colo_pool_total_bytes", "size of the pool's file system", Pool, p => p.TotalBytes);
        gauges.CreateGauge("colo_pool_min_free_bytes", "free space below which the pool gets no new copy", Pool, p => p.MinFreeBytes);
        gauges.CreateGauge(
            "colo_pool_capacity_bytes", "size of the pool times its ratio of overcommitment", Pool,
            p => Math.Max(p.TotalBytes, options.LimitsOf(p.Name).CapacityOf(p.TotalBytes)));
        gauges.CreateGauge(
            "colo_pool_reserved_bytes", "space of the pool's copies, their checksums and their buffers", Pool,
            p => pools.Spaces[p.Name].Reservations().Sum(copy => copy.ReservedBytes));
        gauges.CreateGauge("colo_pool_snapshot_bytes", "space that snapshots take in the pool", Pool, p => p.Snapshots.UsedBytes);
        gauges.CreateGauge(
            "colo_pool_snapshot_room_bytes", "space by which snapshots can still grow, or 0 if the pool has none. Can be negative", Pool,
            p => p.Snapshots.RoomBytes);
        gauges.CreateGauge(
            "colo_pool_snapshot_headroom_bytes", "room below which new snapshots are refused", Pool, p => p.Snapshots.HeadroomBytes);
        registry.AddBeforeCollectCallback(Copy);
    }

    private void Copy()
    {
        IReadOnlyCollection<PoolHealth> needed = pools.All;
        foreach (string name in options.Pools.Keys.Except(needed.Select(pool => pool.Name), StringComparer.Ordinal))
        {
            gauges.Forget(options.NodeName, name);
            repaired.RemoveLabelled(options.NodeName, name);
        }

        foreach (PoolHealth pool in needed)
        {
            string[] labels = [options.NodeName, pool.Name];
            gauges.Copy(pool, labels);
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
