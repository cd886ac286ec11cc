using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Grpc.Core;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>Does for the contents of one kind what the csi-snapshotter sidecar does, with the same annotations and finalizer.</summary>
internal sealed class ContentReconciler(
    ContentKind kind, IKubernetes api, DriverSnapshots snapshots, PendingRestores restores, EventRecorder events, TimeProvider time,
    ILogger log) : IReconciler
{
    /// <summary>A corrected class causes no notification.</summary>
    private static readonly TimeSpan Recheck = TimeSpan.FromSeconds(5);

    /// <summary>A snapshot is usually taken within a second. It may wait ten seconds for the sync of its filesystem.</summary>
    private static readonly TimeSpan SlowAfter = TimeSpan.FromSeconds(15);

    private readonly ResourceClient<Content> contents = new(api, kind.Contents, time);
    private readonly ResourceClient<SnapshotClass> classes = new(api, kind.Classes, time);
    private readonly FinalizerPatcher<Content> finalizers = new(api, kind.Contents, time);

    /// <summary>For the name of a snapshot, the content that waits for its next change.</summary>
    private readonly ConcurrentDictionary<string, ObjectKey> waiting = new(StringComparer.Ordinal);

    private readonly Informer<Content> informer = kind is SingleContents ? restores.Contents : kind.NewInformer(api, time, log);

    public async Task WatchAsync(SnapshotWatch watch, WorkQueue queue, CancellationToken token)
    {
        watch.Changed += Wake;
        using Subscription subscription = new(() => watch.Changed -= Wake);
        await KeySources.Changes(informer)(queue, token);

        void Wake(ResourceChange<ReplicatedVolumeSnapshot> change)
        {
            if (waiting.TryRemove(change.Key.Name, out ObjectKey content))
            {
                queue.Add(content);
            }
        }
    }

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (informer.Get(key) is not { Value.Spec.Driver: CsiDriver.Name } content)
        {
            return ReconcileResult.Done;
        }

        if (IsDueForDeletion(content))
        {
            return await DeleteAsync(content, token);
        }

        if (content.Value.IsReady)
        {
            await MarkAsync(content, isBeingCreated: false, token);
            return ReconcileResult.Done;
        }

        try
        {
            return await AdvanceAsync(content, token);
        }
        catch (RpcException e)
        {
            await WriteAsync(content, [], e.Status.Detail, token);
            return ReconcileResult.After(Recheck);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Forbidden or ApiErrorKind.Invalid or ApiErrorKind.Rejected)
        {
            await WriteAsync(content, [], $"The API server rejected the snapshot. Report this to your administrator: {e.Message}", token);
            throw;
        }
    }

    private async Task<ReconcileResult> AdvanceAsync(Resource<Content> content, CancellationToken token)
    {
        IReadOnlyList<string> names = kind.SnapshotsOf(content);
        if (names.Count == 0)
        {
            return ReconcileResult.Done;
        }

        foreach (string name in names)
        {
            waiting[name] = content.Key;
        }

        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> members = kind.AwaitsCreation(content)
            ? await CreateAsync(content, token)
            : await Task.WhenAll(names.Select(name => snapshots.GetAsync(name, token)));

        // The creation time tells KubeVirt and Velero that the application may go on, so it must not appear before the cut.
        bool isTaken = members.All(member => member.IsTaken());
        await WriteAsync(content, isTaken ? kind.StatusOf(content, members) : [], members.FirstOrDefault(IsStuck)?.WhyNotReady(), token);
        if (isTaken)
        {
            await MarkAsync(content, isBeingCreated: false, token);
        }

        return ReconcileResult.After(Recheck);
    }

    private async Task<IReadOnlyList<Resource<ReplicatedVolumeSnapshot>>> CreateAsync(Resource<Content> content, CancellationToken token)
    {
        if (content.Value.Spec.ClassName is not { Length: > 0 } name)
        {
            throw CsiError.Invalid($"The snapshot names no {kind.Classes.Kind}. Create it again with one.");
        }

        if (await classes.FindAsync(new("", name), token) is not { } snapshotClass)
        {
            throw CsiError.Of(StatusCode.NotFound, $"The {kind.Classes.Kind} {name} does not exist. Create it.");
        }

        IReadOnlyList<SnapshotRequest> orders = kind.OrdersOf(content, snapshotClass.Value.Parameters ?? new Dictionary<string, string>());
        await MarkAsync(content, isBeingCreated: true, token);
        return await snapshots.EnsureAsync([.. orders.Select(order => order with { GivenName = content.Value.Spec.Owner?.Name })], token);
    }

    private bool IsStuck(Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.Status switch
    {
        _ when snapshot.IsBeingDeleted => true,
        null or { Phase: SnapshotPhase.Pending } => time.GetUtcNow() - snapshot.Value.Metadata.CreationTimestamp > SlowAfter,
        { Phase: SnapshotPhase.Uploading } status => status.Backup?.Reason is not null,
        { } status => status.Phase != SnapshotPhase.Ready,
    };

    /// <summary>
    /// The snapshot-controller sets the annotation when the user's object is deleted. Unlike the sidecar, we know the name of a snapshot
    /// that is still being created, so its deletion need not wait.
    /// </summary>
    private bool IsDueForDeletion(Resource<Content> content) => content.IsBeingDeleted
        && (content.Metadata.Annotation(kind.BeingDeleted) is not null || content.Value.Spec is { IsPreProvisioned: true, OwnerUid: "" });

    private async Task<ReconcileResult> DeleteAsync(Resource<Content> content, CancellationToken token)
    {
        // The snapshot-controller keeps the VolumeSnapshot for a pending claim, but it marks the content nevertheless.
        if (content.Value.SnapshotHandle is not null && await restores.ClaimOfAsync(content, token) is { } claim)
        {
            events.Record(
                kind.Contents.ReferenceTo(content), EventType.Normal, EventReason.KeptAsSource,
                $"The deletion waits until the claim {claim} is restored or deleted.");
            return ReconcileResult.After(Recheck);
        }

        if (content.Value.Spec.DeletionPolicy == "Delete" && kind.OwnsSnapshots(content))
        {
            foreach (string name in kind.SnapshotsOf(content))
            {
                await snapshots.DeleteAsync(name, token);
            }
        }

        await finalizers.RemoveAsync(content, finalizer => finalizer == kind.Finalizer, token);
        return ReconcileResult.Done;
    }

    /// <summary>A sidecar that takes over needs the annotation. Otherwise it could leak the snapshot.</summary>
    private async Task MarkAsync(Resource<Content> content, bool isBeingCreated, CancellationToken token)
    {
        if (content.Metadata.Annotation(kind.BeingCreated) is not null != isBeingCreated)
        {
            JsonObject annotations = new() { [kind.BeingCreated] = isBeingCreated ? "yes" : null };
            JsonObject patch = new() { ["metadata"] = new JsonObject { ["uid"] = content.Uid, ["annotations"] = annotations } };
            await contents.MergePatchAsync(content.Key, patch, subresource: null, token);
        }
    }

    private async Task WriteAsync(Resource<Content> content, JsonObject status, string? error, CancellationToken token)
    {
        if (error != content.Value.Error)
        {
            status["error"] = error is null ? null : new JsonObject { ["time"] = ContentKind.Text(time.GetUtcNow()), ["message"] = error };
            if (error is not null)
            {
                status["readyToUse"] = false;
                events.Record(kind.Contents.ReferenceTo(content), EventType.Warning, EventReason.SnapshotContentFailed, error);
            }
        }

        if (status.Any(field => !JsonNode.DeepEquals(field.Value, content.Value.Field(field.Key))))
        {
            JsonObject patch = new() { ["metadata"] = new JsonObject { ["uid"] = content.Uid }, ["status"] = status };
            await contents.MergePatchAsync(content.Key, patch, "status", token);
        }
    }
}
