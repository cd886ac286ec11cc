namespace Colo.Contracts;

/// <summary>
/// What a restore needs to create a claim again after it is gone. A snapshot has it as annotations besides colo.dev/claim, and its backup
/// as tags. A null is unknown, as in the snapshots of older versions.
/// </summary>
public sealed record SnapshotOrigin(string? VolumeMode, string? Filesystem, string? StorageClass, string? AccessModes, string? Labels)
{
    /// <summary>Annotation on a snapshot. The volumeMode of its claim, <c>Filesystem</c> or <c>Block</c>.</summary>
    public const string VolumeModeAnnotation = "colo.dev/volume-mode";

    /// <summary>Annotation on a snapshot. The filesystem of its claim, <c>ext4</c> or <c>xfs</c>.</summary>
    public const string FilesystemAnnotation = "colo.dev/filesystem";

    /// <summary>Annotation on a snapshot. The StorageClass of its claim.</summary>
    public const string StorageClassAnnotation = "colo.dev/storage-class";

    /// <summary>Annotation on a snapshot. The access modes of its claim, separated by commas.</summary>
    public const string AccessModesAnnotation = "colo.dev/access-modes";

    /// <summary>Annotation on a snapshot. The labels of its claim as <c>KEY=VALUE</c>, separated by commas.</summary>
    public const string LabelsAnnotation = "colo.dev/claim-labels";

    /// <summary>Annotation on a snapshot. The name that its user gave, such as that of its VolumeSnapshot or VolumeGroupSnapshot.</summary>
    public const string GivenNameAnnotation = "colo.dev/given-name";

    /// <summary>A tenant chooses the labels, and both the operator and colo-backup cache them for each snapshot.</summary>
    public const int MaxLabelsLength = 1024;

    public static SnapshotOrigin Of(ReplicatedVolumeSnapshot snapshot)
    {
        string? Read(string key) => snapshot.Metadata.Annotations?.GetValueOrDefault(key) is [_, ..] value ? value : null;
        return new(
            Read(VolumeModeAnnotation), Read(FilesystemAnnotation), Read(StorageClassAnnotation), Read(AccessModesAnnotation),
            Read(LabelsAnnotation));
    }

    public static SnapshotOrigin Of(CatalogEntry backup) =>
        new(backup.VolumeMode, backup.Filesystem, backup.StorageClass, backup.AccessModes, backup.ClaimLabels);

    /// <summary>Leaves out the longest labels if they do not all fit.</summary>
    public static string FormatLabels(IEnumerable<KeyValuePair<string, string>>? labels)
    {
        string all = string.Join(
            ',',
            (labels ?? []).Select(label => $"{label.Key}={label.Value}").OrderBy(l => l.Length).ThenBy(l => l, StringComparer.Ordinal));
        return all.Length <= MaxLabelsLength ? all : all[..Math.Max(0, all.LastIndexOf(',', MaxLabelsLength))];
    }

    public IReadOnlyDictionary<string, string> ParseLabels() =>
        (Labels ?? "").Split(',').Select(label => label.Split('=')).Where(parts => parts.Length == 2)
            .DistinctBy(parts => parts[0], StringComparer.Ordinal)
            .ToDictionary(parts => parts[0], parts => parts[1], StringComparer.Ordinal);

    /// <summary>Fills in what is unknown.</summary>
    public SnapshotOrigin Or(SnapshotOrigin? other) => new(
        VolumeMode ?? other?.VolumeMode, Filesystem ?? other?.Filesystem, StorageClass ?? other?.StorageClass,
        AccessModes ?? other?.AccessModes, Labels ?? other?.Labels);

    public IEnumerable<KeyValuePair<string, string>> ToAnnotations() =>
        new (string Key, string? Value)[]
        {
            (VolumeModeAnnotation, VolumeMode), (FilesystemAnnotation, Filesystem), (StorageClassAnnotation, StorageClass),
            (AccessModesAnnotation, AccessModes), (LabelsAnnotation, Labels),
        }.Where(pair => pair.Value is { Length: > 0 }).Select(pair => KeyValuePair.Create(pair.Key, pair.Value!));
}
