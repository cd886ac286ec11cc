using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Consumers;
using Colo.Operator.Volumes.Requests;

namespace Colo.Operator.Volumes;

/// <summary>In-memory state of one volume between reconciles. It is safe to lose. Not thread-safe.</summary>
internal sealed class VolumeSession(string uid, VolumeReconciler reconciler, ReconcileRecordStore record)
{
    private readonly NewestVersion<ReplicatedVolume> newest = new();

    /// <inheritdoc cref="ReplicatedVolume.DataUid"/>
    public string Uid => uid;

    public VolumeReconciler Reconciler => reconciler;

    public ReconcileRecordStore Record => record;

    public PodChecks PodChecks { get; } = new();

    public ReplicatedVolumeStatus? Published { get; set; }

    /// <summary>A change of the status got no reply. It may have replaced <see cref="Published"/>.</summary>
    public bool IsStatusInDoubt { get; set; }

    /// <summary>Monotonic time. Initially the session's start, so that a new operator does not write all volumes at once.</summary>
    public long PublishedAt { get; set; }

    /// <summary>A factor from 1 to 2, so that the status heartbeats of all volumes are not due together.</summary>
    public double HeartbeatJitter { get; } = 1 + Random.Shared.NextDouble();

    public Dictionary<RequestVerb, PendingRequest> Pending { get; } = [];

    /// <summary>Annotation values and unwritten answers. These requests do not run again.</summary>
    public Dictionary<RequestVerb, (string Value, SettledRequest Answer)> Unwritten { get; } = [];

    public long? ServedTerm { get; set; }

    public bool IsSwitchingOver { get; set; }

    /// <summary>
    /// True from the first action of a change of primary until a plan has nothing more to do and the stored status says Ready. The
    /// guest may be waiting meanwhile, also for the new primary to attach its secondary.
    /// </summary>
    public bool IsChangingPrimary { get; set; }

    /// <summary>Monotonic time of the failed primary's last heartbeat.</summary>
    public long? FailoverBegan { get; set; }

    /// <summary>Monotonic time. Null unless the last plan that ran opened or promoted a primary.</summary>
    public long? OpenedAt { get; set; }

    public HashSet<string> Reported { get; } = new(StringComparer.Ordinal);

    /// <summary>
    /// Monotonic time of the first wait for a <see cref="WorkerLimit"/>. It stays until the volume is Protected or a call fails, so that
    /// begun work ends before new work starts.
    /// </summary>
    public long? WaitingSince { get; set; }

    /// <summary>The node from which the fill last read spec.source.snapshot.</summary>
    public string? SourceNode { get; set; }

    public string? State { get; set; }

    /// <summary>The informer's object, or the result of a later write by this process.</summary>
    public Resource<ReplicatedVolume> Volume => newest.Value;

    public ReplicatedVolumeStatus Before => Published ?? Volume.Value.Status ?? new ReplicatedVolumeStatus();

    public void Begin(Resource<ReplicatedVolume> fromInformer) => newest.Begin(fromInformer);

    public void Wrote(Resource<ReplicatedVolume>? latest) => newest.Wrote(latest);
}
