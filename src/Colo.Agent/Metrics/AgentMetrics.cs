using System.Runtime.CompilerServices;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;
using Prometheus;

namespace Colo.Agent.Metrics;

/// <summary>Each scrape copies the replicas' own counters, so that no metrics library runs on the write path.</summary>
public sealed class AgentMetrics(IReplicaRegistry volumes, MetricFactory make)
{
    private static readonly string[] Labels = ["volume", "namespace", "node"];
    private static readonly string[] OpLabels = [.. Labels, "op"];
    private static readonly string[] ErrorLabels = [.. Labels, "error"];

    private readonly Lock guard = new();
    private HashSet<(string Volume, string Namespace, string Node)> known = [];

    private readonly GaugeTable<VolumeStatus> gauges = new(make);
    private readonly Gauge covered =
        make.CreateGauge("colo_checksum_coverage_ratio", "share of the copy's disk in which damage is detected", Labels);
    private readonly Gauge damaged =
        make.CreateGauge("colo_damaged_bytes", "bytes of the copy that are damaged and not repaired yet", Labels);
    private readonly Counter requests = make.CreateCounter("colo_io_requests_total", "requests of the guest", OpLabels);
    private readonly Counter bytes = make.CreateCounter("colo_io_bytes_total", "bytes that the guest's requests covered", OpLabels);
    private readonly Counter ioErrors =
        make.CreateCounter("colo_io_errors_total", "requests of the guest answered with an error", OpLabels);
    private readonly Counter errors = make.CreateCounter("colo_replication_errors_total", "replication errors, by name", ErrorLabels);
    private readonly Counter checkpoints = make.CreateCounter("colo_checkpoint_total", "checkpoints completed", Labels);
    private readonly BucketHistogram checkpointPause =
        new(make, "colo_checkpoint_pause_seconds", "how long checkpoints held guest writes", Labels);
    private readonly BucketHistogram forwards = new(
        make, "colo_replication_forward_latency_seconds", "latency of writes to the secondary", Labels);
    private readonly Counter verifyDifferent = make.CreateCounter(
        "colo_verify_different_bytes_total", "bytes in blocks that a verify found different on the two disks", Labels);

    private readonly ConditionalWeakTable<object, StrongBox<long>> verifyCopied = [];
    private readonly ConditionalWeakTable<object, Dictionary<ReplicationError, long>> errorsCopied = [];
    private readonly Counter promotions = make.CreateCounter("colo_promotion_total", "promotions of this node's replica", Labels);
    private readonly BucketHistogram latency = new(
        make, "colo_io_latency_seconds", "latency of guest requests, from receipt to completion", OpLabels);

    public void Register(CollectorRegistry registry)
    {
        gauges.CreateGauge(
            "colo_volume_in_sync", "1 if the secondary holds every acknowledged write", Labels,
            s => s.SecondaryState == SecondaryState.InSync ? 1 : 0);
        gauges.CreateGauge("colo_volume_connected", "1 if primary and secondary are connected", Labels, s => s.Connected ? 1 : 0);
        gauges.CreateGauge("colo_volume_primary", "1 if this node's copy is the primary", Labels, s => s.Role == Role.Primary ? 1 : 0);
        gauges.CreateGauge("colo_volume_term", "current term of the replica", Labels, s => s.Term);
        gauges.CreateGauge("colo_volume_suspended", "1 while acknowledgements of writes are held", Labels, s => s.Suspended ? 1 : 0);
        gauges.CreateGauge(
            "colo_volume_bytes_out_of_sync", "bytes that the secondary lacks, if known", Labels,
            s => s.HasBytesOutOfSync ? s.BytesOutOfSync : null);
        gauges.CreateGauge("colo_checkpoint_age_seconds", "time since the last checkpoint", Labels, CheckpointAgeOf);
        gauges.CreateGauge("colo_buffer_bytes", "size of the checkpoint buffers (active and hidden disk)", Labels, s => s.BufferedBytes);
        gauges.CreateGauge("colo_buffer_limit_bytes", "size limit of the checkpoint buffers", Labels, s => s.BufferLimitBytes);
        gauges.CreateGauge(
            "colo_resync_ratio", "share of the running resync that is done, or 1 if none runs", Labels,
            s => ResyncOf(s) is { TotalBytes: > 0 } resync ? (double)resync.DoneBytes / resync.TotalBytes : 1);
        gauges.CreateGauge(
            "colo_resync_bytes_remaining", "bytes left of the running resync", Labels,
            s => ResyncOf(s) is { } resync ? resync.TotalBytes - resync.DoneBytes : 0);
        gauges.CreateGauge("colo_resync_bytes_per_second", "rate of the running resync", Labels, s => ResyncOf(s)?.BytesPerSecond ?? 0);
        gauges.CreateGauge(
            "colo_verify_ratio", "share of the running verify that is done, or 1 if none runs", Labels,
            s => s.Verify is { State: Contracts.VerifyState.Running, TotalBytes: > 0 } v ? (double)v.CheckedBytes / v.TotalBytes : 1);
        gauges.CreateGauge(
            "colo_verify_undecided_bytes", "bytes that differed between the copies, and for which no user has chosen a version", Labels,
            s => ((s.SavedBlocks?.Blocks ?? 0) * 4096L) + (s.Verify?.UnsavedBytes ?? 0));
        gauges.CreateGauge(
            "colo_promotion_duration_seconds", "duration of the last promotion, until serving", Labels,
            s => s.FailoverDuration?.ToTimeSpan().TotalSeconds ?? 0);
        registry.AddBeforeCollectCallback(Copy);
    }

    private void Copy()
    {
        lock (guard)
        {
            HashSet<(string, string, string)> present = [];
            foreach (VolumeStatus status in volumes.Status(""))
            {
                string[] labels = [status.Name, status.Namespace, status.Node];
                present.Add((status.Name, status.Namespace, status.Node));
                CopyVolume(status, labels);
                CopyIo(status.Io, labels);
                if (volumes.Counters(status.Uid) is { } counters)
                {
                    CopyCounters(counters, labels);
                }
            }

            foreach ((string volume, string space, string node) in known.Except(present))
            {
                Forget([volume, space, node]);
            }

            known = present;
        }
    }

    private void CopyVolume(VolumeStatus status, string[] labels)
    {
        gauges.Copy(status, labels);
        if (status is { Checksums: { } checksums, SizeBytes: > 0 })
        {
            covered.WithLabels(labels).Set((double)checksums.CoveredBytes / status.SizeBytes);
            damaged.WithLabels(labels).Set(checksums.DamagedBytes);
        }

        checkpoints.WithLabels(labels).IncTo(status.CheckpointSequence);
        promotions.WithLabels(labels).IncTo(status.FailoverDuration is null ? 0 : 1);
    }

    /// <summary>The end of a resync counts as a checkpoint, even for a volume without checkpoints.</summary>
    private static double? CheckpointAgeOf(VolumeStatus status) => status is { WithoutCheckpoints: false, LastCheckpoint: { } last }
        ? Math.Max(0, (DateTime.UtcNow - last.ToDateTime()).TotalSeconds)
        : null;

    private static ResyncReport? ResyncOf(VolumeStatus status) =>
        status.Resync ?? status.Peers.Select(peer => peer.Resync).FirstOrDefault(resync => resync is not null);

    private void CopyCounters(VolumeCounters counters, string[] labels)
    {
        Dictionary<ReplicationError, long> before = errorsCopied.GetOrCreateValue(counters.Source);

        // Prometheus misses the first increase of a counter that it has not seen at 0.
        foreach (ReplicationError error in Enum.GetValues<ReplicationError>())
        {
            long count = counters.Errors.GetValueOrDefault(error);
            errors.WithLabels([.. labels, error.ToString()]).Inc(count - before.GetValueOrDefault(error));
            before[error] = count;
        }

        forwards.Copy(counters.Source, counters.Forwards, labels);
        checkpointPause.Copy(counters.Source, counters.Pauses, labels);
        StrongBox<long> copied = verifyCopied.GetOrCreateValue(counters.Source);
        verifyDifferent.WithLabels(labels).Inc(counters.VerifyDifferentBytes - copied.Value);
        copied.Value = counters.VerifyDifferentBytes;
        foreach ((string op, IReadOnlyList<long> latencies) in counters.Guest)
        {
            latency.Copy(counters.Source, latencies, [.. labels, op]);
        }
    }

    private void CopyIo(IoCounters? io, string[] labels)
    {
        if (io is null)
        {
            return;
        }

        foreach ((string op, OpCounters? counters) in new[]
        {
            ("read", io.Read), ("write", io.Write), ("zero", io.Zero), ("discard", io.Discard), ("flush", io.Flush),
        })
        {
            string[] opLabels = [.. labels, op];
            requests.WithLabels(opLabels).IncTo(counters?.Requests ?? 0);
            bytes.WithLabels(opLabels).IncTo(counters?.Bytes ?? 0);
            ioErrors.WithLabels(opLabels).IncTo(counters?.Errors ?? 0);
        }
    }

    private void Forget(string[] labels)
    {
        latency.Forget(labels);
        forwards.Forget(labels);
        checkpointPause.Forget(labels);
        gauges.Forget(labels);
        covered.RemoveLabelled(labels);
        damaged.RemoveLabelled(labels);
        foreach (Counter counter in new[] { requests, bytes, ioErrors, errors, checkpoints, verifyDifferent, promotions })
        {
            foreach (string[] child in counter.GetAllLabelValues().Where(v => v.AsSpan(0, labels.Length).SequenceEqual(labels)).ToArray())
            {
                counter.RemoveLabelled(child);
            }
        }
    }
}
