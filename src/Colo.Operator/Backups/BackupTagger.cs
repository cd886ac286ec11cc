using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;

namespace Colo.Operator.Backups;

/// <summary>Collects what a new cluster must know to restore a backup.</summary>
/// <param name="storage">Null without the CSI driver.</param>
internal sealed class BackupTagger(OperatorOptions options, StorageWatch? storage = null)
{
    private const int MaxTagLength = 253;

    public BackupTags TagsOf(Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolume> volume, string? vmDefinition)
    {
        BackupTags tags = new()
        {
            Namespace = snapshot.Key.Namespace,
            Volume = volume.Key.Name,
            SnapshotName = snapshot.Key.Name,
            Group = snapshot.Value.Spec.Group ?? "",
            GroupSize = snapshot.Value.Spec.Group is null ? "" : $"{snapshot.Value.Spec.GroupSize}",
            Vm = Tag(snapshot.Value.Spec.Vm),
            Consistency = Tag(snapshot.Metadata.Annotation(ReplicatedVolumeSnapshot.ConsistencyAnnotation)),
            VmLabels = LabelsTag(LabelsIn(vmDefinition)),
            Promotion = $"{volume.Promotion()}",
            HandedOver = volume.Holder() is not null && snapshot.Metadata.Annotation(StandbyMarks.HandOverAnnotation) is not null
                ? "true" : "",
        };

        // A tenant could name any claim, and an import would then offer the tenant's data in that claim's namespace.
        string? claim = snapshot.Key.Namespace != options.Namespace ? null
            : snapshot.Metadata.Annotation(DriverMarks.ClaimAnnotation) ?? volume.Metadata.Annotation(DriverMarks.ClaimAnnotation);
        if (claim?.Split('/') is [string claimNamespace, string claimName])
        {
            SnapshotOrigin origin = SnapshotOrigin.Of(snapshot.Value).Or(PresentOriginOf(volume.Key.Name, new(claimNamespace, claimName)));
            (tags.ClaimNamespace, tags.ClaimName) = (Tag(claimNamespace), Tag(claimName));
            (tags.VolumeMode, tags.Filesystem) = (Tag(origin.VolumeMode), Tag(origin.Filesystem));
            (tags.StorageClass, tags.AccessModes) = (Tag(origin.StorageClass), Tag(origin.AccessModes, "-.,"));
            tags.ClaimLabels = LabelsTag(origin.Labels);
            tags.GivenName = Tag(snapshot.Metadata.Annotation(SnapshotOrigin.GivenNameAnnotation));
        }

        return tags;
    }

    /// <summary>A snapshot from a manifest or from an older version lacks annotations.</summary>
    private SnapshotOrigin? PresentOriginOf(string volume, ObjectKey claim) =>
        storage?.PersistentVolumes.FirstOrDefault(found => found.Value.VolumeName() == volume)?.Value.Origin(storage.Claim(claim));

    private static string? LabelsIn(string? vmDefinition)
    {
        try
        {
            return vmDefinition is null ? null : SnapshotOrigin.FormatLabels(VmDefinition.Decode(vmDefinition).Labels);
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }

    private static string LabelsTag(string? labels) => Tag(labels, "-.,_/=", SnapshotOrigin.MaxLabelsLength);

    /// <summary>A malformed annotation must not fail the backup.</summary>
    private static string Tag(string? text, string signs = "-.", int maxLength = MaxTagLength) =>
        text?.Length <= maxLength && text.All(c => char.IsAsciiLetterOrDigit(c) || signs.Contains(c, StringComparison.Ordinal)) ? text : "";
}
