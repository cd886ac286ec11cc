using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Hosting;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The built-in replacement for the csi-snapshotter sidecar. Each kind of content is served as soon as its CRD exists.</summary>
internal sealed class Snapshotter(
    IKubernetes api, ServedTypes served, SnapshotWatch watch, DriverSnapshots snapshots, EventRecorder events, TimeProvider time,
    ILogger<Snapshotter> log) : ILeaderLoop
{
    public Task RunAsync(CancellationToken token) => Together.RunAsync(
        token,
        together => ServeAsync([new SingleContents()], together),
        together => ServeAsync([.. SnapshotResources.GroupVersions.Select(version => new GroupContents(version))], together));

    private async Task ServeAsync(ContentKind[] versions, CancellationToken token)
    {
        ResourceType<Content> type = await served.WaitForAsync([.. versions.Select(kind => kind.Contents)], token);
        await new ContentReconciler(versions.First(kind => kind.Contents == type), api, snapshots, events, time)
            .RunAsync(watch, log, token);
    }
}
