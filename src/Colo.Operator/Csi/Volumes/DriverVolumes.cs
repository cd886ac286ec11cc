using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Options;
using Colo.Operator.Volumes;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Creates and deletes the ReplicatedVolumes of the CSI driver, for both the CSI socket and the built-in provisioner. Every method can be
/// repeated. A rejection is an <see cref="RpcException"/> with the code that CSI prescribes.
/// </summary>
internal sealed class DriverVolumes(
    IKubernetes api, ClusterWatch cluster, NodeInventory nodes, DeletionGuard guard, RestoreSources restores, OperatorOptions options,
    NamespaceLimit limit, TimeProvider time)
{
    /// <summary>Label on a volume. The namespace of its claim.</summary>
    public const string ClaimNamespaceLabel = "colo.dev/claim-namespace";

    /// <summary>Label on a volume. The name of its claim, unless that is too long for a label.</summary>
    private const string ClaimNameLabel = "colo.dev/claim-name";

    private const int MaxLabelLength = 63;

    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);

    public string Namespace => options.Namespace;

    private IReadOnlyList<NodeFacts> Nodes => (cluster.Heard.IsCompletedSuccessfully ? nodes.Facts() : null)
        ?? throw CsiError.Of(StatusCode.Unavailable, "The operator is starting.");

    /// <summary>A new volume is not usable until its second copy is complete or has failed.</summary>
    public static bool IsUsable(ReplicatedVolume volume) =>
        volume is { Metadata.DeletionTimestamp: null, Status: { } status }
        && status.Phase is VolumePhase.Protected or VolumePhase.Degraded or VolumePhase.SingleCopy
        && status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });

    /// <summary>Labels and annotation that name a claim. In a merge patch, a null removes the label of a former claim.</summary>
    public static JsonObject ClaimMetadata(ObjectKey claim) => new()
    {
        ["annotations"] = new JsonObject { [DriverMarks.ClaimAnnotation] = claim.ToString() },
        ["labels"] = new JsonObject
        {
            [ClaimNamespaceLabel] = claim.Namespace,
            [ClaimNameLabel] = claim.Name.Length <= MaxLabelLength ? claim.Name : null,
        },
    };

    /// <summary>The metadata of a volume or snapshot that the driver creates.</summary>
    public static JsonObject NewMetadata(string name, ObjectKey? claim)
    {
        JsonObject metadata = claim is { } key ? ClaimMetadata(key) : [];
        JsonObject labels = (metadata["labels"] ??= new JsonObject()).AsObject();
        labels.RemoveWhere(label => label.Value is null);
        metadata["name"] = name;
        labels[ProvisionedVolume.Label] = CsiDriver.Name;
        return metadata;
    }

    public ObjectKey KeyOf(string name) => new(options.Namespace, name);

    public Resource<ReplicatedVolume>? Cached(string name) => cluster.Volume(KeyOf(name));

    public async Task<Resource<ReplicatedVolume>?> FindAsync(string name, CancellationToken token) =>
        VolumeRules.IsName(name) ? await volumes.FindAsync(KeyOf(name), token) : null;

    /// <summary>Creates the volume unless it exists. It does not wait until the volume is usable.</summary>
    /// <param name="label">An additional label for a new volume.</param>
    public async Task<Resource<ReplicatedVolume>> EnsureAsync(VolumeOrder order, string? label, CancellationToken token)
    {
        if (await FindAsync(order.Name, token) is not { } volume)
        {
            await RequireSourceAsync(order, token);
            limit.RequireRoom(order.Claim?.Namespace, 1);
            RequireRoom(order);
            return await volumes.CreateAsync(options.Namespace, ToDocument(order, label), token);
        }

        if (volume.IsBeingDeleted)
        {
            // Waiting would not help if the source is wrong.
            await RequireSourceAsync(order, token);
            throw CsiError.Of(StatusCode.Aborted, $"The former volume {volume.Key} is still being deleted.");
        }

        if ((DriverMarks.IsCreatedByDriver(volume.Value) ? order.WhyUnfulfilledBy(volume.Value.Spec) : "the driver did not create it")
            is { } conflict)
        {
            throw CsiError.Of(StatusCode.AlreadyExists, $"The volume {volume.Key} exists, but {conflict}. Create the claim again.");
        }

        // A volume that names a deleted node would never be placed.
        if (volume.Value is { Status.CurrentPrimary: "", Spec.Placement.PrimaryNode: { Length: > 0 } node } && !IsKnown(node))
        {
            JsonObject spec = new() { ["placement"] = new JsonObject { ["primaryNode"] = "" } };
            return await PatchAsync(volume, new() { ["spec"] = spec }, token);
        }

        return volume;
    }

    public void RequireRoom(VolumeOrder order)
    {
        try
        {
            Placement.Choose(order.Name, order.Spec, Nodes);
        }
        catch (PlacementException e)
        {
            long largestBytes = Capacity(order.Spec).LargestBytes;
            string nobody = order.Spec.Replicas == 1 ? "No node" : "No two nodes";
            string remedy = Nodes.Count == 1 && order.Spec.Replicas > 1
                ? "The cluster has one node. Add another, or use a StorageClass with the parameter replicas: \"1\""
                : largestBytes == 0
                ? "Add nodes or space, or correct the StorageClass"
                : $"Request at most {new ByteQuantity(largestBytes >> 20 << 20)}, or add space";
            throw CsiError.Of(
                StatusCode.ResourceExhausted, $"{nobody} can hold a volume of {order.Spec.Size}. {remedy}. Details: {e.Message}");
        }
    }

    /// <summary>The result is the same for every node, because a pod needs no replica on its own node.</summary>
    public PlacementCapacity Capacity(ReplicatedVolumeSpec spec) =>
        Placement.Capacity(spec with { Size = new(VolumeOrder.MinBytes) }, Nodes);

    /// <summary>Raises the size in the volume's spec. It lowers only a size that has turned out to be impossible.</summary>
    /// <returns>The size of the disk, or null while that is below <paramref name="wanted"/> or can still change.</returns>
    public async Task<ByteQuantity?> GrowAsync(string name, ByteQuantity wanted, CancellationToken token)
    {
        if ((Cached(name) ?? await FindAsync(name, token)) is not { IsBeingDeleted: false } volume)
        {
            throw CsiError.Of(StatusCode.NotFound, $"The volume {KeyOf(name)} does not exist.");
        }

        if (volume.Value.Status is not { Size: { } size } status)
        {
            return null;
        }

        bool isObserved = status.ObservedGeneration == volume.Metadata.Generation;
        string? refusal = !isObserved ? null
            : status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.SpecApplied, Reason: UnappliedSpec.CannotGrow })?.Message;
        ByteQuantity target = new(Math.Max(wanted.Bytes, Math.Max(size.Bytes, status.MinSizeBytes ?? 0)));
        if (volume.Value.Spec.Size.Bytes < target.Bytes || (refusal is not null && volume.Value.Spec.Size != target))
        {
            await PatchAsync(volume, new() { ["spec"] = new JsonObject { ["size"] = target.ToString() } }, token);
        }
        else if (refusal is not null && size.Bytes < wanted.Bytes)
        {
            // The stock resizer accepts a smaller request only after a final error, and RESOURCE_EXHAUSTED is none.
            throw CsiError.Of(StatusCode.OutOfRange, $"Volume {volume.Key}: {refusal}.");
        }

        return isObserved && size == target && size == volume.Value.Spec.Size ? size : null;
    }

    /// <summary>Requests the deletion. The volume's finalizers then remove the replicas. An unknown volume is no error.</summary>
    public async Task DeleteAsync(string name, CancellationToken token)
    {
        IReadOnlyList<V1PersistentVolume> named = await PersistentVolumesOfAsync(name, token);
        if (named.FirstOrDefault(p => !p.IsDueForDeletion()) is { } user)
        {
            throw CsiError.Of(
                StatusCode.FailedPrecondition,
                $"The volume {KeyOf(name)} is kept, because the PersistentVolume {user.Metadata.Name} is in use or retained. "
                + "Delete that PersistentVolume if you no longer need the data.");
        }

        Resource<ReplicatedVolume>? volume = await FindAsync(name, token);
        if (volume is null && named is [{ Metadata.DeletionTimestamp: null } early, ..]
            && await guard.AwaitsRestoreAsync(early, KeyOf(name), token))
        {
            throw UnboundSinceRestore(name);
        }

        if (volume is not { IsBeingDeleted: false })
        {
            return;
        }

        if (!DriverMarks.IsCreatedByDriver(volume.Value))
        {
            throw CsiError.Of(
                StatusCode.FailedPrecondition,
                $"The volume {volume.Key} is kept, because the driver did not create it. "
                + $"To delete it, run: kubectl delete rvol -n {options.Namespace} {name}");
        }

        if (named.FirstOrDefault(p => DeletionGuard.IsUnboundSinceRestore(p, volume)) is { } restored)
        {
            if (restored.Metadata.DeletionTimestamp is not null)
            {
                // The user may want to apply a corrected one. The volume stays.
                return;
            }

            throw UnboundSinceRestore(name);
        }

        await guard.ReleaseAsync(volume, token);
        await volumes.DeleteAsync(volume.Key, volume.Uid, token);
    }

    /// <summary>Reads from the API server, because a deletion must not depend on an outdated cache.</summary>
    public async Task<IReadOnlyList<V1PersistentVolume>> PersistentVolumesOfAsync(string name, CancellationToken token)
    {
        ResourceList<V1PersistentVolume> named = await persistentVolumes.SelectAsync(new(), p => p.Value.VolumeName() == name, token);
        return named.Unknown.MayInclude(new("", name))
            ? throw new ApiException(ApiErrorKind.Malformed, $"the PersistentVolume {name} is not readable")
            : [.. named.Items.Select(p => p.Value)];
    }

    public Task<Resource<ReplicatedVolume>> PatchAsync(Resource<ReplicatedVolume> volume, JsonObject patch, CancellationToken token)
    {
        // The API server rejects a change of the UID, so the patch cannot reach a successor with the same name.
        (patch["metadata"] ??= new JsonObject())["uid"] = volume.Uid;
        return volumes.MergePatchAsync(volume.Key, patch, null, token);
    }

    private async Task RequireSourceAsync(VolumeOrder order, CancellationToken token)
    {
        if (order.Spec.Source.Snapshot is { } snapshot)
        {
            await restores.RequireFitAsync(snapshot, order, token);
        }

        if (order.Spec.Source.Volume is not { } name)
        {
            return;
        }

        if (await FindAsync(name, token) is not { } source || (source.IsBeingDeleted && !DeletionGuard.Holds(source)))
        {
            throw CsiError.Of(StatusCode.NotFound, $"The source volume {KeyOf(name)} does not exist. Name another source.");
        }

        if (source.Value.Spec.Size is var size && size.Bytes > order.Spec.Size.Bytes)
        {
            throw CsiError.Of(StatusCode.OutOfRange, $"The source has {size}. Create the claim again with at least that size.");
        }

        // The stock provisioner compares only the volume modes.
        if (await PersistentVolumesOfAsync(name, token) is [var persistent, ..] && persistent.Filesystem() != order.Filesystem)
        {
            throw CsiError.Invalid(
                $"The source has {persistent.Filesystem() ?? "no filesystem"}, and this claim has {order.Filesystem ?? "none"}. "
                + "Create it again with the volumeMode and the fstype of its source.");
        }
    }

    private RpcException UnboundSinceRestore(string name) => CsiError.Of(
        StatusCode.FailedPrecondition,
        $"The data of {KeyOf(name)} is kept, because this PersistentVolume was restored and has not been bound since. "
        + $"To bind it to its restored claim, run: kubectl colo adopt -n {options.Namespace} {name}");

    private bool IsKnown(string node) => Nodes.Any(n => n.Name == node);

    /// <summary>A pod may tolerate a taint. Its node still gets a copy only if the other nodes cannot hold both.</summary>
    private string PrimaryNodeFor(VolumeOrder order) => Nodes.FirstOrDefault(n => n.Name == order.PreferredNode) switch
    {
        null => "",
        { IsAvoided: true } when Placement.Capacity(order.Spec, [.. Nodes.Where(n => !n.IsAvoided)]).LargestBytes > 0 => "",
        _ => order.PreferredNode,
    };

    private JsonObject ToDocument(VolumeOrder order, string? label)
    {
        JsonObject metadata = NewMetadata(order.Name, order.Claim);
        if (label is not null)
        {
            metadata["labels"]![label] = "true";
        }

        PlacementSpec placement = order.Spec.Placement with { PrimaryNode = PrimaryNodeFor(order) };
        return new()
        {
            ["metadata"] = metadata,
            ["spec"] = JsonSerializer.SerializeToNode(order.Spec with { Placement = placement }, VolumeDocument.JsonOptions),
        };
    }
}
