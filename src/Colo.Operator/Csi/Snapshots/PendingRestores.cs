using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>
/// Finds the claims that wait for a snapshot. The search starts at the contents, which no tenant can write. So a claim keeps only a
/// snapshot that it may restore.
/// </summary>
internal sealed class PendingRestores(IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<PendingRestores> log)
    : IPendingRestores
{
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.BareClaims, time);
    private readonly ResourceClient<StandardSnapshot> volumeSnapshots = new(api, SnapshotResources.Snapshots, time);
    private readonly ResourceClient<Content> contents = new(api, SnapshotResources.Contents, time);

    /// <summary>The <see cref="Snapshotter"/> runs it once the CRD exists.</summary>
    public Informer<Content> Contents { get; } = new SingleContents().NewInformer(api, time, log);

    public async Task<ObjectKey?> ClaimOfAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        if (snapshot.Key.Namespace != options.Namespace)
        {
            return null;
        }

        foreach (Resource<Content> content in await ContentsOfAsync(snapshot.Key.Name, token))
        {
            if (await ClaimOfAsync(content, token) is { } claim)
            {
                return claim;
            }
        }

        return null;
    }

    /// <summary>Reads the claims from the API server, because one may have been created just before the deletion.</summary>
    public async Task<ObjectKey?> ClaimOfAsync(Resource<Content> content, CancellationToken token)
    {
        if (content.Value.Spec.VolumeSnapshotRef is not { Namespace: [_, ..] space, Name: [_, ..] name }
            || await volumeSnapshots.FindAsync(new(space, name), token) is not { } owner
            || (content.Value.Spec.OwnerUid is [_, ..] uid && uid != owner.Uid))
        {
            return null;
        }

        ResourceList<Claim> waiting = await claims.SelectAsync(
            new() { Namespace = space },
            claim => claim.PendingSource() is { } source && RestoreSources.IsSnapshot(source) && source.Name == name,
            token);
        return waiting.Items.MinBy(claim => claim.Key.Name, StringComparer.Ordinal)?.Key;
    }

    private async Task<IEnumerable<Resource<Content>>> ContentsOfAsync(string handle, CancellationToken token)
    {
        // The cluster may have no snapshot API.
        return Contents.Synced.IsCompleted && !Contents.Unknown.AnyIn("")
            ? Contents.List().Where(HasHandle)
            : (await contents.SelectAsync(new(), HasHandle, token).OrNullAsync(ApiErrorKind.NotFound))?.Items ?? [];

        bool HasHandle(Resource<Content> content) => content.Value.Spec is { Driver: CsiDriver.Name } spec
            && (content.Value.SnapshotHandle ?? spec.Source.SnapshotHandle) == handle;
    }
}
