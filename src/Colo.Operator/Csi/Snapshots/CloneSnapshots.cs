using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Grpc.Core;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>Lets the clone of a claim that is in use read from a temporary snapshot.</summary>
/// <remarks>
/// A clone begins with spec.source.volume, and is redirected when the snapshot is ready. So if no snapshot can be taken, it still copies
/// its source once that is idle. The clone exists before its snapshot, so a snapshot without an unfilled clone can always be deleted.
/// </remarks>
internal sealed class CloneSnapshots(
    ClusterWatch cluster, SnapshotWatch watch, DriverVolumes volumes, DriverSnapshots snapshots, TimeProvider time)
    : IControllerSource, IReconciler
{
    /// <summary>Label on a snapshot. The name of the clone that reads from this temporary snapshot. It is deleted after the copy.</summary>
    public const string CloneLabel = "colo.dev/for-clone";

    /// <summary>A pod may begin to use the source during the copy.</summary>
    private static readonly TimeSpan Recheck = TimeSpan.FromSeconds(2);

    /// <summary>After this time, the claim's Event says why the snapshot is not taken.</summary>
    private static readonly TimeSpan SlowAfter = TimeSpan.FromSeconds(15);

    public static string NameOf(string clone) => VolumeOrder.ToObjectName("clone-" + clone);

    public IEnumerable<ControllerDefinition> DefineControllers() => [new("clone", this) { Watches = [WatchAsync], Synced = watch.Listed }];

    /// <summary>Returns an Event that replaces the fill's advice to stop the source's pod, or null.</summary>
    public (EventType Type, string Message)? Explain(Resource<ReplicatedVolume> clone)
    {
        (EventType, string) normal = (EventType.Normal, "The source is in use, so the clone is made from a temporary snapshot.");
        if (clone.Value.Spec.Source.Snapshot == NameOf(clone.Key.Name))
        {
            return clone.Value.Status?.ObservedGeneration == clone.Metadata.Generation ? null : normal;
        }

        return !NeedsSnapshot(clone) ? null
            : SnapshotOf(clone.Key.Name) is { } late && !late.IsReady()
                && time.GetUtcNow() - late.Value.Metadata.CreationTimestamp > SlowAfter
            ? (EventType.Warning, $"The clone waits for a snapshot, or until its source is no longer in use. {late.WhyNotReady()}")
            : normal;
    }

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        Resource<ReplicatedVolumeSnapshot>? snapshot = SnapshotOf(key.Name);
        Resource<ReplicatedVolume>? clone = volumes.Cached(key.Name) ?? await volumes.FindAsync(key.Name, token);
        if (clone is not { IsBeingDeleted: false } || DataSources.HasContent(clone))
        {
            if (snapshot is { IsBeingDeleted: false })
            {
                await watch.Client.DeleteAsync(snapshot.Key, snapshot.Uid, token);
            }

            return ReconcileResult.Done;
        }

        if (!DriverMarks.IsCreatedByDriver(clone.Value) || clone.Value.Spec.Source.Volume is not { } source)
        {
            return ReconcileResult.Done;
        }

        if (snapshot is null && NeedsSnapshot(clone))
        {
            await TakeAsync(key.Name, source, token);
        }
        else if (snapshot is not null && snapshot.IsReady() && snapshot.Value.Spec.Volume == source && IsCopying(clone))
        {
            // The version protects a copy that has finished meanwhile.
            JsonObject patch = new()
            {
                ["metadata"] = new JsonObject { ["resourceVersion"] = clone.ResourceVersion },
                ["spec"] = new JsonObject { ["source"] = new JsonObject { ["volume"] = null, ["snapshot"] = snapshot.Key.Name } },
            };
            await volumes.PatchAsync(clone, patch, token);
        }

        return ReconcileResult.After(Recheck);
    }

    private async Task WatchAsync(WorkQueue queue, CancellationToken token)
    {
        await watch.Listed.WaitAsync(token);
        cluster.VolumeChanged += OnVolume;
        using Subscription ofVolumes = new(() => cluster.VolumeChanged -= OnVolume);
        watch.Changed += OnSnapshot;
        using Subscription ofSnapshots = new(() => watch.Changed -= OnSnapshot);
        cluster.Volumes.ToList().ForEach(volume => OnVolume(new(null, volume)));
        watch.All.ToList().ForEach(snapshot => OnSnapshot(new(null, snapshot)));
        await Task.Delay(Timeout.Infinite, token);

        void OnVolume(ResourceChange<ReplicatedVolume> change)
        {
            if (change.Key.Namespace == volumes.Namespace && (change.Old ?? change.New) is { Value.Spec.Source.IsEmpty: false } before
                && !DataSources.HasContent(before))
            {
                queue.Add(change.Key);
            }
        }

        void OnSnapshot(ResourceChange<ReplicatedVolumeSnapshot> change)
        {
            if (change.Key.Namespace == volumes.Namespace && change.New?.Value.Metadata.Labels?.GetValueOrDefault(CloneLabel) is { } clone)
            {
                queue.Add(volumes.KeyOf(clone));
            }
        }
    }

    private static bool IsCopying(Resource<ReplicatedVolume> clone) =>
        clone.Value.Status?.RecordFill is { State: FillState.Pending, Round: 0 };

    private async Task TakeAsync(string clone, string source, CancellationToken token)
    {
        try
        {
            await snapshots.EnsureAsync([new(NameOf(clone), new() { Volume = source })], token, (CloneLabel, clone));
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.NotFound or StatusCode.Aborted or StatusCode.ResourceExhausted)
        {
            // The source or a former snapshot is being deleted, and the cache does not show it yet. Or the namespace is at its limit.
        }
    }

    private Resource<ReplicatedVolumeSnapshot>? SnapshotOf(string clone) =>
        watch.Get(volumes.KeyOf(NameOf(clone))) is { } found && found.Value.Metadata.Labels?.GetValueOrDefault(CloneLabel) == clone
            ? found
            : null;

    private bool NeedsSnapshot(Resource<ReplicatedVolume> clone) =>
        watch.IsInstalled && IsCopying(clone) && clone.Value.Spec.Source.Volume is { } name
        && volumes.Cached(name) is { IsBeingDeleted: false, Value: { Spec.Snapshots.MaxCount: > 0 } source }
        && source.Status is { CurrentPrimary.Length: > 0 } && IsInUse(source);

    private bool IsInUse(ReplicatedVolume volume) => volume.Status!.Consumers is { Count: > 0 }
        || cluster.Agents.Describe(volume.Status.CurrentPrimary).Volumes.Any(v => v.Uid == volume.DataUid && v.GuestConnections > 0);
}
