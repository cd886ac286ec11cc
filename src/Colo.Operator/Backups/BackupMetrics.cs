using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using Prometheus;

namespace Colo.Operator.Backups;

/// <summary>Sums up the backups of each volume. It reads the snapshots' statuses, so a new leader exports the same values.</summary>
internal sealed class BackupMetrics : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    /// <summary>A snapshot's time in the future passes without a change of the object.</summary>
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromMinutes(1);

    private readonly SnapshotWatch snapshots;
    private readonly TimeProvider time;
    private readonly ObjectSeries lastSuccess;
    private readonly ObjectSeries failing;
    private readonly ObjectSeries progress;
    private readonly ObjectSeries rate;
    private readonly ObjectSeries stored;
    private readonly ObjectSeries damaged;
    private readonly ObjectSeries checkFailing;
    private HashSet<ObjectKey> shown = [];
    private volatile bool hasChanged = true;
    private bool hasFailed;
    private long updatedAt;

    public BackupMetrics(SnapshotWatch snapshots, CollectorRegistry registry, TimeProvider time)
    {
        (this.snapshots, this.time) = (snapshots, time);
        ObjectMetrics metrics = new(registry, "volume");
        lastSuccess = metrics.Gauge(
            "colo_backup_last_success_timestamp_seconds", "time of the newest snapshot whose backup is complete", "target");
        failing = metrics.Gauge("colo_backup_failing", "snapshots whose last upload has failed for this reason", "target", "reason");
        progress = metrics.Gauge("colo_backup_progress_ratio", "share of the running upload that is done. Absent without one", "target");
        rate = metrics.Gauge("colo_backup_bytes_per_second", "rate at which the running upload reads. Absent without one", "target");
        stored = metrics.Gauge("colo_backup_stored_bytes", "bytes that the newest complete backup has added to the target", "target");
        damaged = metrics.Gauge("colo_backup_damaged_snapshots", "snapshots whose backup has lost data or is gone", "target");
        checkFailing = metrics.Gauge(
            "colo_backup_check_failing", "1 if the backups cannot be read back, or their repository needs a repair", "target");
        snapshots.Changed += _ => hasChanged = true;
    }

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses("backupmetrics", this, RetryDelay)];

    public ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (hasChanged || hasFailed || time.GetElapsedTime(updatedAt) > RefreshInterval)
        {
            (hasChanged, hasFailed, updatedAt) = (false, true, time.GetTimestamp());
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
        IGrouping<string, Backup>[] byTarget = [.. backups.GroupBy(b => b.Target, StringComparer.Ordinal)];
        damaged.Show(volume, byTarget.Select(all => all.First().Sample(all.Count(b => b.Status.Damage is not null))));
        checkFailing.Show(volume, byTarget.Select(all => all.First().Sample(all.Any(b => b.Status.Check?.Reason is not null) ? 1 : 0)));

        // An import is not a success of this cluster, and never becomes late.
        Backup[] own = [.. backups.Where(b => !b.IsImported)];
        Backup[] newest = OneForEachTarget(
            own.Where(b => b.Status.IsWhole() && !StoredTime.IsAhead(b.Time, time.GetUtcNow())).OrderByDescending(b => b.Time));
        Backup[] open = [.. own.Where(b => b.Status.Reference is null || b.Status.Reason is not null)];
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
        && snapshot.Value is { Spec: { Volume: var volume, BackupTarget: { } target }, Status: { Backup: { } backup } status }
            ? new(new(snapshot.Key.Namespace, volume ?? snapshot.Key.Name), target, status.Time ?? default, backup, volume is null)
            : null;

    private static Backup[] OneForEachTarget(IEnumerable<Backup> bestFirst) => [.. bestFirst.DistinctBy(backup => backup.Target)];

    private sealed record Backup(ObjectKey Volume, string Target, DateTimeOffset Time, BackupStatus Status, bool IsImported)
    {
        public (string[] Labels, double Value) Sample(double value) => ([Target], value);
    }
}
