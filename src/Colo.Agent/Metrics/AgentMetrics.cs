using System.Runtime.CompilerServices;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;
using Prometheus;

namespace Colo.Agent.Metrics;

/// <summary>Each scrape copies the replicas' own counters, so that no metrics library runs on the write path.</summary>
public sealed class AgentMetrics
{
    private static readonly string[] Labels = ["volume", "namespace", "node"];
    private static readonly string[] OpLabels = [.. Labels, "op"];
    private static readonly string[] ErrorLabels = [.. Labels, "error"];

    private readonly IReplicaRegistry volumes;
    private readonly CollectorRegistry registry;
    private readonly Lock guard = new();
    private HashSet<string[]> known = new(new LabelComparer());

    private readonly Gauge inSync;
    private readonly Gauge connected;
    private readonly Gauge primary;
    private readonly Gauge term;
    private readonly Gauge suspended;
    private readonly Gauge bytesOutOfSync;
    private readonly Gauge covered;
    private readonly Gauge damaged;
    private readonly Counter requests;
    private readonly Counter bytes;
    private readonly Counter ioErrors;
    private readonly Counter errors;
    private readonly Counter checkpoints;
    private readonly BucketHistogram checkpointPause;
    private readonly BucketHistogram forwards;
    private readonly Gauge checkpointAge;
    private readonly Gauge bufferBytes;
    private readonly Gauge bufferLimit;
    private readonly Gauge resyncRatio;
    private readonly Gauge resyncRemaining;
    private readonly Gauge resyncRate;
    private readonly Gauge verifyRatio;
    private readonly Gauge verifyUndecided;
    private readonly Counter verifyDifferent;

    private readonly ConditionalWeakTable<object, StrongBox<long>> verifyCopied = [];
    private readonly ConditionalWeakTable<object, Dictionary<ReplicationError, long>> errorsCopied = [];
    private readonly Counter promotions;
    private readonly BucketHistogram latency;
    private readonly Gauge promotionDuration;

    public AgentMetrics(IReplicaRegistry volumes, CollectorRegistry registry)
    {
        this.volumes = volumes;
        this.registry = registry;
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        inSync = make.CreateGauge("colo_volume_in_sync", "1 if the secondary holds every acknowledged write", Labels);
        connected = make.CreateGauge("colo_volume_connected", "1 if primary and secondary are connected", Labels);
        primary = make.CreateGauge("colo_volume_primary", "1 if this node's replica is the primary", Labels);
        term = make.CreateGauge("colo_volume_term", "current term of the replica", Labels);
        suspended = make.CreateGauge("colo_volume_suspended", "1 while acknowledgements of writes are held", Labels);
        bytesOutOfSync = make.CreateGauge("colo_volume_bytes_out_of_sync", "bytes that the secondary lacks, if known", Labels);
        covered = make.CreateGauge("colo_checksum_coverage_ratio", "share of the replica's disk in which damage is detected", Labels);
        damaged = make.CreateGauge("colo_damaged_bytes", "bytes of the replica that are damaged and not repaired yet", Labels);
        requests = make.CreateCounter("colo_io_requests_total", "requests of the guest", OpLabels);
        bytes = make.CreateCounter("colo_io_bytes_total", "bytes that the guest's requests covered", OpLabels);
        latency = new(
            make, "colo_io_latency_seconds", "latency of guest requests, from receipt to completion", OpLabels);
        ioErrors = make.CreateCounter("colo_io_errors_total", "requests of the guest answered with an error", OpLabels);
        errors = make.CreateCounter("colo_replication_errors_total", "replication errors, by name", ErrorLabels);
        checkpoints = make.CreateCounter("colo_checkpoint_total", "checkpoints completed", Labels);
        checkpointPause = new(make, "colo_checkpoint_pause_seconds", "how long checkpoints held guest writes", Labels);
        forwards = new(
            make, "colo_replication_forward_latency_seconds", "latency of writes to the secondary", Labels);
        checkpointAge = make.CreateGauge("colo_checkpoint_age_seconds", "time since the last checkpoint", Labels);
        bufferBytes = make.CreateGauge("colo_buffer_bytes", "size of the checkpoint buffers (active and hidden disk)", Labels);
        bufferLimit = make.CreateGauge("colo_buffer_limit_bytes", "size limit of the checkpoint buffers", Labels);
        resyncRatio = make.CreateGauge("colo_resync_ratio", "share of the running resync that is done, or 1 if none runs", Labels);
        resyncRemaining = make.CreateGauge("colo_resync_bytes_remaining", "bytes left of the running resync", Labels);
        resyncRate = make.CreateGauge("colo_resync_bytes_per_second", "rate of the running resync", Labels);
        verifyRatio = make.CreateGauge("colo_verify_ratio", "share of the running verify that is done, or 1 if none runs", Labels);
        verifyUndecided = make.CreateGauge(
            "colo_verify_undecided_bytes", "bytes that differed between the copies, and for which no user has chosen a version", Labels);
        verifyDifferent = make.CreateCounter(
            "colo_verify_different_bytes_total", "bytes in blocks that a verify found different on the two disks", Labels);
        promotions = make.CreateCounter("colo_promotion_total", "promotions of this node's replica", Labels);
        promotionDuration = make.CreateGauge("colo_promotion_duration_seconds", "duration of the last promotion, until serving", Labels);
    }

    public void Register() => registry.AddBeforeCollectCallback(Copy);

    private void Copy()
    {
        lock (guard)
        {
            HashSet<string[]> present = new(new LabelComparer());
            foreach (VolumeStatus status in volumes.Status(""))
            {
                string[] labels = [status.Name, status.Namespace, status.Node];
                present.Add(labels);
                CopyVolume(status, labels);
                CopyIo(status.Io, labels);
                if (volumes.Counters(status.Uid) is { } counters)
                {
                    CopyCounters(counters, labels);
                }
            }

            foreach (string[] gone in known.Except(present, new LabelComparer()))
            {
                Forget(gone);
            }

            known = present;
        }
    }

    private void CopyVolume(VolumeStatus status, string[] labels)
    {
        bool isPrimary = status.Role == Role.Primary;
        inSync.WithLabels(labels).Set(status.SecondaryState == SecondaryState.InSync ? 1 : 0);
        connected.WithLabels(labels).Set(status.Connected ? 1 : 0);
        primary.WithLabels(labels).Set(isPrimary ? 1 : 0);
        term.WithLabels(labels).Set(status.Term);
        suspended.WithLabels(labels).Set(status.Suspended ? 1 : 0);
        if (status.HasBytesOutOfSync)
        {
            bytesOutOfSync.WithLabels(labels).Set(status.BytesOutOfSync);
        }
        else
        {
            bytesOutOfSync.RemoveLabelled(labels);
        }

        if (status is { Checksums: { } checksums, SizeBytes: > 0 })
        {
            covered.WithLabels(labels).Set((double)checksums.CoveredBytes / status.SizeBytes);
            damaged.WithLabels(labels).Set(checksums.DamagedBytes);
        }

        checkpoints.WithLabels(labels).IncTo(status.CheckpointSequence);
        if (status is { WithoutCheckpoints: false, LastCheckpoint: { } last })
        {
            checkpointAge.WithLabels(labels).Set(Math.Max(0, (DateTime.UtcNow - last.ToDateTime()).TotalSeconds));
        }
        else
        {
            // The end of a resync counts as a checkpoint, even for a volume without checkpoints.
            checkpointAge.RemoveLabelled(labels);
        }

        bufferBytes.WithLabels(labels).Set(status.BufferedBytes);
        bufferLimit.WithLabels(labels).Set(status.BufferLimitBytes);
        ResyncReport? resync = status.Resync ?? status.Move?.Progress;
        resyncRatio.WithLabels(labels).Set(resync is { TotalBytes: > 0 } ? (double)resync.DoneBytes / resync.TotalBytes : 1);
        resyncRemaining.WithLabels(labels).Set(resync is null ? 0 : resync.TotalBytes - resync.DoneBytes);
        resyncRate.WithLabels(labels).Set(resync?.BytesPerSecond ?? 0);
        verifyUndecided.WithLabels(labels).Set(((status.SavedBlocks?.Blocks ?? 0) * 4096L) + (status.Verify?.UnsavedBytes ?? 0));
        verifyRatio.WithLabels(labels).Set(
            status.Verify is { State: Contracts.VerifyState.Running, TotalBytes: > 0 } verify
                ? (double)verify.CheckedBytes / verify.TotalBytes
                : 1);
        promotions.WithLabels(labels).IncTo(status.FailoverDuration is null ? 0 : 1);
        promotionDuration.WithLabels(labels).Set(status.FailoverDuration?.ToTimeSpan().TotalSeconds ?? 0);
    }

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
        foreach (Gauge gauge in new[]
        {
            inSync, connected, primary, term, suspended, bytesOutOfSync, covered, damaged, checkpointAge, bufferBytes, bufferLimit,
            resyncRatio, resyncRemaining, resyncRate, verifyRatio, verifyUndecided, promotionDuration,
        })
        {
            gauge.RemoveLabelled(labels);
        }

        foreach (Counter counter in new[] { requests, bytes, ioErrors, errors, checkpoints, verifyDifferent, promotions })
        {
            foreach (string[] child in counter.GetAllLabelValues().Where(v => v.AsSpan(0, labels.Length).SequenceEqual(labels)).ToArray())
            {
                counter.RemoveLabelled(child);
            }
        }
    }

    private sealed class LabelComparer : IEqualityComparer<string[]>
    {
        public bool Equals(string[]? x, string[]? y) => x.AsSpan().SequenceEqual(y);

        public int GetHashCode(string[] labels) => string.Join('\0', labels).GetHashCode(StringComparison.Ordinal);
    }
}
