using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Volumes;

internal sealed class VolumeMetrics
{
    private readonly ObjectMetrics metrics;
    private readonly ObjectSeries phases;
    private readonly ObjectSeries info;
    private readonly ObjectSeries replicas;
    private readonly ObjectSeries wantedCopies;
    private readonly ObjectSeries copiesInSync;
    private readonly ObjectSeries unreadable;
    private readonly Counter failovers;
    private readonly Counter switchovers;
    private readonly Counter failedFailovers;
    private readonly Histogram durations;
    private readonly Gauge agents;
    private readonly TimeProvider time;

    public VolumeMetrics(CollectorRegistry registry, AgentWatcher watcher, TimeProvider time, AgentTls? tls = null)
    {
        this.time = time;
        metrics = new(registry, "volume");
        phases = metrics.Gauge("colo_volume_phase", "1 for the phase that the volume is in", "phase");
        info = metrics.Gauge(
            "colo_volume_info", "always 1. The label claim is NAMESPACE/NAME, or empty for a volume without a claim",
            "claim", "primary", "secondary");
        replicas = metrics.Gauge("colo_replica_reachable", "1 if the operator reaches the agent of the copy", "node", "pool", "role");
        wantedCopies = metrics.Gauge("colo_volume_spec_replicas", "number of copies that the volume should have");
        copiesInSync = metrics.Gauge("colo_volume_copies_in_sync", "number of copies that have every write, including the primary");
        unreadable = metrics.Gauge("colo_volume_unreadable", "1 if damaged blocks have no good copy, so reads fail");
        failovers = metrics.Counter("colo_failover_total", "failovers that were completed");
        switchovers = metrics.Counter("colo_switchover_total", "planned changes of primary that were completed");
        failedFailovers = metrics.Counter("colo_failover_failed_total", "attempts of a failover that failed");
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        durations = make.CreateHistogram(
            "colo_failover_duration_seconds", "time from the former primary's last heartbeat until the new one serves",
            new HistogramConfiguration { Buckets = [1, 2, 3, 3.5, 4, 4.5, 5, 6, 8, 10, 15, 30, 60] });
        agents = make.CreateGauge("colo_operator_agents", "agents by state", "state");
        registry.AddBeforeCollectCallback(() => Count(watcher));
        if (tls is not null)
        {
            Gauge expiry = make.CreateGauge("colo_certificate_expiry_timestamp_seconds", "when the operator's certificate expires");
            registry.AddBeforeCollectCallback(() => expiry.Set(new DateTimeOffset(tls.Own().NotAfter).ToUnixTimeSeconds()));
        }
    }

    public void Forget(ObjectKey key) => metrics.Forget(key);

    public void Observe(VolumeSession session, VolumePlan plan, VolumeObservation seen)
    {
        ObjectKey key = session.Volume.Key;
        VolumePhase phase = plan.Phase;
        phases.Show(key, ([phase.ToString()], 1));
        wantedCopies.Set(key, session.Volume.Value.Spec.Replicas);
        ShowPlacement(session.Volume, seen);

        // Prometheus misses the first increase of a counter that it has not seen at 0.
        failovers.WithLabels(key.Namespace, key.Name).Publish();
        switchovers.WithLabels(key.Namespace, key.Name).Publish();
        failedFailovers.WithLabels(key.Namespace, key.Name).Publish();

        bool takesOver = plan.State == VolumeState.TakingOver;
        if (takesOver && session.FailoverBegan is null && seen.Record is { } record)
        {
            TimeSpan silent = seen.Agents.GetValueOrDefault(record.Primary)?.SilentFor ?? TimeSpan.Zero;
            session.FailoverBegan = time.GetTimestamp() - (long)(silent.TotalSeconds * time.TimestampFrequency);
        }
        else if (phase is not (VolumePhase.FailingOver or VolumePhase.Faulted) && !takesOver && session.FailoverBegan is { } began)
        {
            session.FailoverBegan = null;
            failovers.WithLabels(key.Namespace, key.Name).Inc();
            durations.Observe(time.GetElapsedTime(began).TotalSeconds);
        }
    }

    public void Show(ObjectKey key, ReplicatedVolumeStatus status)
    {
        unreadable.Set(key, DataDamage.FailsReads(status) ? 1 : 0);
        copiesInSync.Set(key, status.CopiesInSync);
    }

    public void SwitchedOver(ObjectKey key) => switchovers.WithLabels(key.Namespace, key.Name).Inc();

    public void FailoverFailed(ObjectKey key) => failedFailovers.WithLabels(key.Namespace, key.Name).Inc();

    private void ShowPlacement(Resource<ReplicatedVolume> volume, VolumeObservation seen)
    {
        string primary = seen.Record?.Primary ?? "", secondary = seen.Record?.Secondary ?? "";
        info.Show(volume.Key, ([volume.Metadata.Annotation(DriverMarks.ClaimAnnotation) ?? "", primary, secondary], 1));
        IEnumerable<SecondaryCopy> secondaries = seen.Record?.Secondaries ?? [];
        replicas.Show(volume.Key, [.. Replica(primary, "primary"), .. secondaries.SelectMany(copy => Replica(copy.Node, "secondary"))]);

        (string[] Labels, double Value)[] Replica(string node, string role) => node.Length == 0
            ? []
            : [([node, volume.Value.Spec.StoragePool, role], seen.Agents.GetValueOrDefault(node) is { Answers: true } ? 1 : 0)];
    }

    private void Count(AgentWatcher watcher)
    {
        IReadOnlyCollection<string> nodes = watcher.Nodes;
        int answering = nodes.Count(n => watcher.Describe(n).Answers);
        agents.WithLabels("answering").Set(answering);
        agents.WithLabels("silent").Set(nodes.Count - answering);
    }
}
