using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Provisioning;
using k8s;

namespace Colo.Operator.Backups;

/// <summary>A backup must outlive a wrong delete of a namespace or a CRD. It goes only if its own snapshot was deleted.</summary>
internal sealed class BackupKeeping(IKubernetes api, ClusterWatch cluster, TimeProvider time)
{
    /// <summary>Annotation on a snapshot. If you set it to <c>true</c>, deleting the snapshot leaves its backup in the target.</summary>
    public const string KeepAnnotation = "colo.dev/keep-backup";

    private const string Definition = $"{ReplicatedVolumeSnapshot.Plural}.colo.dev";

    private readonly ResourceClient<JsonObject> namespaces = new(api, new("", "v1", "namespaces"), time);
    private readonly ResourceClient<JsonObject> definitions =
        new(api, new("apiextensions.k8s.io", "v1", "customresourcedefinitions"), time);

    public async Task<bool> KeepsAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        if (snapshot.Metadata.Annotation(KeepAnnotation) == "true")
        {
            return true;
        }

        string? claim = snapshot.Metadata.Annotation(DriverVolumes.ClaimAnnotation)
            ?? cluster.Volume(new(snapshot.Key.Namespace, snapshot.Value.Spec.Volume ?? ""))?.Metadata
                .Annotation(DriverVolumes.ClaimAnnotation);
        string? ofClaim = claim?.Split('/') is [{ Length: > 0 } name, _] ? name : null;
        return await IsGoingAsync(definitions, Definition, token)
            || await IsGoingAsync(namespaces, snapshot.Key.Namespace, token)
            || (ofClaim is not null && await IsGoingAsync(namespaces, ofClaim, token));
    }

    private static async Task<bool> IsGoingAsync(ResourceClient<JsonObject> client, string name, CancellationToken token) =>
        await client.FindAsync(new("", name), token) is null or { IsBeingDeleted: true };
}
