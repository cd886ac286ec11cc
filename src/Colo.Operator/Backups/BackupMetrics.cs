using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Backups;

/// <summary>Sums up the backups of each volume. It reads the snapshots' statuses, so a new leader exports the same values.</summary>
internal sealed class BackupMetrics : IControllerSource, IReconciler
{
    private static readonly string[] Labels = ["namespace", "volume", "target"];
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    private readonly SnapshotWatch snapshots;
    private readonly ObjectSeries lastSuccess;
    private readonly ObjectSeries failing;
    private readonly ObjectSeries progress;
    private readonly ObjectSeries rate;
    private readonly ObjectSeries stored;
    private HashSet<ObjectKey> shown = [];
    private volatile bool hasChanged = true;
    private bool hasFailed;

    public BackupMetrics(SnapshotWatch snapshots, CollectorRegistry registry)
    {
        this.snapshots = snapshots;
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        lastSuccess = new(make.CreateGauge(
            "colo_backup_last_success_timestamp_seconds", "time of the newest snapshot whose backup is complete", Labels));
        failing = new(make.CreateGauge(
            "colo_backup_failing", "snapshots whose last upload has failed for this reason", [.. Labels, "reason"]));
        progress = new(make.CreateGauge(
            "colo_backup_progress_ratio", "share of the running upload that is done. Absent without one", Labels));
        rate = new(make.CreateGauge("colo_backup_bytes_per_second", "rate at which the running upload reads. Absent without one", Labels));
        stored = new(make.CreateGauge("colo_backup_stored_bytes", "bytes that the newest complete backup has added to the target", Labels));
        snapshots.Changed += _ => hasChanged = true;
    }

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses("backupmetrics", this, RetryDelay)];

    public ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (hasChanged || hasFailed)
        {
            (hasChanged, hasFailed) = (false, true);
            Update(new(token));
            hasFailed = false;
        }

        return ValueTask.FromResult(ReconcileResult.After(Interval));
    }

    private void Update(PassFailures failures)
    {
        ILookup<ObjectKey, Backup> byVolume = snapshots.All.Select(BackupOf).OfType<Backup>().ToLookup(backup => backup.Volume);
        HashSet<ObjectKey> volumes = [.. byVolume.Select(backups => backups.Key)];
        foreach (ObjectKey volume in volumes.Union(shown))
        {
            failures.Try(() => Show(volume, [.. byVolume[volume]]));
        }

        shown = volumes;
        failures.ThrowIfAny();
    }

    private void Show(ObjectKey volume, Backup[] backups)
    {
        Backup[] newest = OneForEachTarget(backups.Where(b => b.Status.Reference is not null).OrderByDescending(b => b.Time));
        Backup[] open = [.. backups.Where(b => b.Status.Reference is null)];
        Backup[] running = OneForEachTarget(open.Where(b => b.Status.Reason is null).OrderByDescending(b => b.Status.Percent));
        lastSuccess.Show(volume, newest.Select(b => b.Sample(b.Time.ToUnixTimeSeconds())));
        stored.Show(volume, newest.Select(b => b.Sample(b.Status.StoredBytes)));
        progress.Show(volume, running.Select(b => b.Sample(b.Status.Percent / 100)));
        rate.Show(volume, running.Select(b => b.Sample(b.Status.BytesPerSecond)));
        failing.Show(
            volume,
            open.Where(b => b.Status.Reason is not null).CountBy(b => (b.Target, Reason: b.Status.Reason!))
                .Select(count => (new[] { count.Key.Target, count.Key.Reason }, (double)count.Value)));
    }

    private static Backup? BackupOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        !snapshot.IsBeingDeleted
        && snapshot.Value is { Spec: { Volume: { } volume, BackupTarget: { } target }, Status: { Backup: { } backup } status }
            ? new(new(snapshot.Key.Namespace, volume), target, status.Time ?? default, backup)
            : null;

    private static Backup[] OneForEachTarget(IEnumerable<Backup> bestFirst) => [.. bestFirst.DistinctBy(backup => backup.Target)];

    private sealed record Backup(ObjectKey Volume, string Target, DateTimeOffset Time, BackupStatus Status)
    {
        public (string[] Labels, double Value) Sample(double value) => ([Target], value);
    }
}
