namespace Colo.Contracts;

/// <summary>
/// A claim's snapshot has these annotations besides colo.dev/claim. Its backup and its restore need them after the claim's
/// PersistentVolume is gone.
/// </summary>
public static class SnapshotOrigin
{
    /// <summary>Annotation on a snapshot. The volumeMode of its claim, <c>Filesystem</c> or <c>Block</c>.</summary>
    public const string VolumeModeAnnotation = "colo.dev/volume-mode";

    /// <summary>Annotation on a snapshot. The filesystem of its claim, <c>ext4</c> or <c>xfs</c>.</summary>
    public const string FilesystemAnnotation = "colo.dev/filesystem";
}
