using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;
using k8s.Models;

namespace Colo.Operator.Backups;

/// <summary>Collects what a new cluster must know to restore a backup.</summary>
/// <param name="storage">Null without the CSI driver.</param>
internal sealed class BackupTagger(OperatorOptions options, StorageWatch? storage = null)
{
    private const int MaxTagLength = 253;

    public BackupTags TagsOf(Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolume> volume)
    {
        BackupTags tags = new()
        {
            Namespace = snapshot.Key.Namespace,
            Volume = volume.Key.Name,
            SnapshotName = snapshot.Key.Name,
            Group = snapshot.Value.Spec.Group ?? "",
            GroupSize = snapshot.Value.Spec.Group is null ? "" : $"{snapshot.Value.Spec.GroupSize}",
        };

        // A tenant could name any claim, and an import would then offer the tenant's data in that claim's namespace.
        string? claim = snapshot.Key.Namespace != options.Namespace ? null
            : snapshot.Metadata.Annotation(DriverMarks.ClaimAnnotation) ?? volume.Metadata.Annotation(DriverMarks.ClaimAnnotation);
        if (claim?.Split('/') is [string claimNamespace, string claimName])
        {
            (string? mode, string? filesystem) = FormatOf(snapshot, volume.Key.Name);
            (tags.ClaimNamespace, tags.ClaimName) = (Tag(claimNamespace), Tag(claimName));
            (tags.VolumeMode, tags.Filesystem) = (Tag(mode), Tag(filesystem));
        }

        return tags;
    }

    /// <summary>Only a snapshot that was taken through the CSI driver has the annotations.</summary>
    private (string? Mode, string? Filesystem) FormatOf(Resource<ReplicatedVolumeSnapshot> snapshot, string volume)
    {
        if (snapshot.Metadata.Annotation(SnapshotOrigin.VolumeModeAnnotation) is { } mode)
        {
            return (mode, snapshot.Metadata.Annotation(SnapshotOrigin.FilesystemAnnotation));
        }

        V1PersistentVolume? persistent = storage?.PersistentVolumes.FirstOrDefault(found => found.Value.VolumeName() == volume)?.Value;
        return (persistent?.Spec.VolumeMode, persistent?.Filesystem());
    }

    /// <summary>A malformed annotation must not fail the backup.</summary>
    private static string Tag(string? text) =>
        text is { Length: <= MaxTagLength } && text.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.') ? text : "";
}
