using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The built-in replacement for the csi-snapshotter sidecar. Each kind of content is served as soon as its CRD exists.</summary>
internal sealed class Snapshotter(
    IKubernetes api, ServedTypes served, SnapshotWatch watch, DriverSnapshots snapshots, PendingRestores restores, EventRecorder events,
    TimeProvider time, ILogger<Snapshotter> log) : IControllerSource
{
    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        Define([new SingleContents()]),
        Define([.. SnapshotResources.GroupVersions.Select(version => new GroupContents(version))]),
    ];

    private ControllerDefinition Define(ContentKind[] versions)
    {
        ServedContents contents = new();
        return new(versions[0].Contents.Kind!.ToLowerInvariant(), contents) { Watches = [WatchAsync] };

        async Task WatchAsync(WorkQueue queue, CancellationToken token)
        {
            ResourceType<Content> type = await served.WaitForAsync([.. versions.Select(kind => kind.Contents)], token);
            contents.Reconciler ??= new(versions.First(kind => kind.Contents == type), api, snapshots, restores, events, time, log);
            await contents.Reconciler.WatchAsync(watch, queue, token);
        }
    }

    /// <summary>The version is known only when the CRD exists. No key is queued before that.</summary>
    private sealed class ServedContents : IReconciler
    {
        public ContentReconciler? Reconciler { get; set; }

        public ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token) => Reconciler!.ReconcileAsync(key, token);
    }
}
