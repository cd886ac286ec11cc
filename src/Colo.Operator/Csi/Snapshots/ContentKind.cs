using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The differences between a VolumeSnapshotContent and a VolumeGroupSnapshotContent.</summary>
/// <param name="keyPrefix">The start of its annotations and of its finalizer.</param>
internal abstract class ContentKind(ResourceType<Content> contents, ResourceType<SnapshotClass> classes, string keyPrefix)
{
    public ResourceType<Content> Contents => contents;

    public ResourceType<SnapshotClass> Classes => classes;

    public string BeingCreated => keyPrefix + "-being-created";

    public string BeingDeleted => keyPrefix + "-being-deleted";

    public string Finalizer => keyPrefix + "content-bound-protection";

    public static string Text(DateTimeOffset time) => time.UtcDateTime.ToString("s", CultureInfo.InvariantCulture) + "Z";

    public Informer<Content> NewInformer(IKubernetes api, TimeProvider time, ILogger log) =>
        new(api, contents, new InformerOptions(), time, log) { TenantOf = content => content.Value.Spec?.Owner?.Namespace };

    /// <summary>The names of its ReplicatedVolumeSnapshots, also before they exist.</summary>
    public abstract IReadOnlyList<string> SnapshotsOf(Resource<Content> content);

    /// <summary>False once the status has a handle. A snapshot that is lost after that must not be taken again.</summary>
    public abstract bool AwaitsCreation(Resource<Content> content);

    /// <summary>False if another content decides about the deletion of its snapshots.</summary>
    public virtual bool OwnsSnapshots(Resource<Content> content) => true;

    public abstract IReadOnlyList<SnapshotRequest> OrdersOf(Resource<Content> content, IReadOnlyDictionary<string, string> parameters);

    /// <param name="snapshots">All of them are taken.</param>
    public abstract JsonObject StatusOf(Resource<Content> content, IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots);

    protected static JsonObject Describe(Resource<ReplicatedVolumeSnapshot> snapshot)
    {
        JsonObject fields = new()
        {
            ["snapshotHandle"] = snapshot.Key.Name,
            ["readyToUse"] = snapshot.IsReady(),
            ["creationTime"] = (snapshot.Time() - DateTimeOffset.UnixEpoch).Ticks * TimeSpan.NanosecondsPerTick,
        };
        if (snapshot.SizeBytes() > 0)
        {
            fields["restoreSize"] = snapshot.SizeBytes();
        }

        return fields;
    }
}

internal sealed class SingleContents()
    : ContentKind(SnapshotResources.Contents, SnapshotResources.Classes, "snapshot.storage.kubernetes.io/volumesnapshot")
{
    /// <summary>The snapshot-controller creates such a content for each member of a group, and then writes its handle.</summary>
    private const string MemberAnnotation = "groupsnapshot.storage.k8s.io/volumeGroupSnapshotHandle";

    /// <summary>The name of the ReplicatedVolumeSnapshot that is taken for a VolumeSnapshot, also by the stock snapshotter.</summary>
    public static string HandleFor(string ownerUid) => VolumeOrder.ToObjectName("snapshot-" + ownerUid);

    public override IReadOnlyList<string> SnapshotsOf(Resource<Content> content) =>
        (content.Value.SnapshotHandle ?? content.Value.Spec.Source.SnapshotHandle) is { } handle ? [handle]
        : AwaitsCreation(content) ? [NameOf(content)]
        : [];

    public override bool AwaitsCreation(Resource<Content> content) =>
        content.Value is { SnapshotHandle: null, Spec: { IsPreProvisioned: false, OwnerUid.Length: > 0 } }
        && content.Metadata.Annotation(MemberAnnotation) is null;

    /// <summary>A pre-provisioned content that never showed a snapshot deletes none.</summary>
    public override bool OwnsSnapshots(Resource<Content> content) =>
        content.Value is { GroupHandle: null } and not { Spec.IsPreProvisioned: true, SnapshotHandle: null };

    public override IReadOnlyList<SnapshotRequest> OrdersOf(Resource<Content> content, IReadOnlyDictionary<string, string> parameters) =>
        [SnapshotRequest.Parse(NameOf(content), content.Value.Spec.Source.VolumeHandle ?? "", parameters)];

    public override JsonObject StatusOf(Resource<Content> content, IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots)
    {
        JsonObject status = Describe(snapshots[0]);
        if (snapshots[0].Value.Spec.Group is { } group)
        {
            status["volumeGroupSnapshotHandle"] = group;
        }

        return status;
    }

    private static string NameOf(Resource<Content> content) => HandleFor(content.Value.Spec.OwnerUid);
}

internal sealed class GroupContents(string version) : ContentKind(
    SnapshotResources.GroupContents(version), SnapshotResources.GroupClasses(version),
    "groupsnapshot.storage.kubernetes.io/volumegroupsnapshot")
{
    /// <summary>The spec.group of the snapshots that are taken for a VolumeGroupSnapshot.</summary>
    public static string HandleFor(string ownerUid) => VolumeOrder.ToObjectName("groupsnapshot-" + ownerUid);

    public override IReadOnlyList<string> SnapshotsOf(Resource<Content> content) =>
        content.Value.Spec.Source.GroupSnapshotHandles?.VolumeSnapshotHandles
        ?? [.. VolumesOf(content).Select(volume => SnapshotRequest.MemberName(HandleOf(content), volume))];

    public override bool AwaitsCreation(Resource<Content> content) => content.Value is { GroupHandle: null, Spec.IsPreProvisioned: false };

    public override bool OwnsSnapshots(Resource<Content> content) =>
        content.Value is not { Spec.IsPreProvisioned: true, GroupHandle: null };

    public override IReadOnlyList<SnapshotRequest> OrdersOf(Resource<Content> content, IReadOnlyDictionary<string, string> parameters) =>
        SnapshotRequest.ParseGroup(HandleOf(content), VolumesOf(content), parameters);

    public override JsonObject StatusOf(Resource<Content> content, IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> snapshots)
    {
        JsonObject status = new()
        {
            ["volumeGroupSnapshotHandle"] = HandleOf(content),
            ["readyToUse"] = snapshots.All(snapshot => snapshot.IsReady()),
            ["creationTime"] = Text(snapshots[0].Time()),
        };

        // The snapshot-controller creates a VolumeSnapshot for each entry. Those of a pre-provisioned group are the user's task.
        if (!content.Value.Spec.IsPreProvisioned)
        {
            status["volumeSnapshotInfoList"] = new JsonArray([.. snapshots.Select(DescribeMember)]);
        }

        return status;
    }

    private static JsonObject DescribeMember(Resource<ReplicatedVolumeSnapshot> snapshot)
    {
        JsonObject member = Describe(snapshot);
        member["volumeHandle"] = snapshot.Value.Spec.Volume;
        return member;
    }

    private static IReadOnlyList<string> VolumesOf(Resource<Content> content) => content.Value.Spec.Source.VolumeHandles ?? [];

    private static string HandleOf(Resource<Content> content) =>
        content.Value.GroupHandle ?? content.Value.Spec.Source.GroupSnapshotHandles?.VolumeGroupSnapshotHandle
        ?? HandleFor(content.Value.Spec.OwnerUid);
}
