using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Backups;

/// <summary>A backup must outlive a wrong delete of a namespace or a CRD. Only its own snapshot deletes it.</summary>
internal sealed class BackupKeeping(IKubernetes api, ClusterWatch cluster, TimeProvider time)
{
    /// <summary>Annotation on a snapshot. If you set it to <c>true</c>, deleting the snapshot leaves its backup in the target.</summary>
    public const string KeepAnnotation = "colo.dev/keep-backup";

    private const string Definition = $"{ReplicatedVolumeSnapshot.Plural}.colo.dev";
    private const string VolumeSnapshots = "volumesnapshots.snapshot.storage.k8s.io";
    private const string VolumeGroupSnapshots = "volumegroupsnapshots.groupsnapshot.storage.k8s.io";

    private readonly ResourceClient<JsonObject> namespaces = new(api, new("", "v1", "namespaces"), time);
    private readonly ResourceClient<JsonObject> definitions =
        new(api, new("apiextensions.k8s.io", "v1", "customresourcedefinitions"), time);

    public async Task<bool> KeepsAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token)
    {
        if (snapshot.Metadata.Annotation(KeepAnnotation) == "true")
        {
            return true;
        }

        string? claim = snapshot.Metadata.Annotation(DriverMarks.ClaimAnnotation)
            ?? cluster.Volume(new(snapshot.Key.Namespace, snapshot.Value.Spec.Volume ?? ""))?.Metadata
                .Annotation(DriverMarks.ClaimAnnotation);
        string? ofClaim = claim?.Split('/') is [{ Length: > 0 } name, _] ? name : null;
        DateTimeOffset created = snapshot.Value.Metadata.CreationTimestamp.GetValueOrDefault();
        bool[] areGoing = await Task.WhenAll(
        [
            .. DefinitionsOf(snapshot).Select(definition => IsGoingAsync(definitions, definition)),
            .. ((string?[])[snapshot.Key.Namespace, ofClaim]).OfType<string>().Select(each => IsGoingAsync(namespaces, each)),
        ]);
        return areGoing.Contains(true);

        // One that is younger than the snapshot was deleted and created again.
        async Task<bool> IsGoingAsync(ResourceClient<JsonObject> client, string key) =>
            await client.FindAsync(new("", key), token) is not { IsBeingDeleted: false } found
            || found.Metadata.CreationTimestamp?.ToUniversalTime() > created.UtcDateTime;
    }

    /// <summary>The CSI driver's snapshots have a claim. So do those of kubectl colo, but their names have a dot.</summary>
    private static string[] DefinitionsOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Metadata.Annotation(DriverMarks.ClaimAnnotation) is null || snapshot.Key.Name.Contains('.', StringComparison.Ordinal)
            ? [Definition]
            : snapshot.Value.Spec.Group is null ? [Definition, VolumeSnapshots] : [Definition, VolumeSnapshots, VolumeGroupSnapshots];
}
