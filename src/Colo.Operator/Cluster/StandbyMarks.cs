using System.Globalization;
using Colo.Contracts;
using Colo.Kubernetes;
using Google.Protobuf;

namespace Colo.Operator.Cluster;

/// <summary>
/// The marks that a standby stores on volumes and snapshots. It keeps nothing elsewhere that it needs, so its object may be deleted.
/// </summary>
internal static class StandbyMarks
{
    /// <summary>Annotation on a volume. The repository of another cluster's volume, whose backups this one continues.</summary>
    public const string RepositoryAnnotation = "colo.dev/backup-repository";

    /// <summary>Annotation on a volume. <c>TERM-SITE</c> of the promotion by which this cluster has taken over its repository.</summary>
    public const string PromotionAnnotation = "colo.dev/promotion";

    /// <summary>Annotation on a volume. The backup target that has the note of that promotion.</summary>
    public const string TargetAnnotation = "colo.dev/promotion-target";

    /// <summary>Annotation on a volume. The round of its fill when it was demoted. Until the next round it has its own content.</summary>
    public const string DemotionAnnotation = "colo.dev/demoted-in-round";

    /// <summary>
    /// Annotation on a snapshot. Describes the backup whose content it has. On a volume, it describes the backup that was applied last.
    /// </summary>
    public const string StateAnnotation = "colo.dev/standby-state";

    /// <summary>Annotation on a snapshot. A demotion has taken it, after the last write of its workload.</summary>
    public const string HandOverAnnotation = "colo.dev/hand-over";

    private static readonly JsonParser Parser = new(JsonParser.Settings.Default.WithIgnoreUnknownFields(true));

    public static string? Holder<T>(this Resource<T> resource) => resource.Metadata.Labels.Find(StandbyHold.Label);

    /// <summary>A tenant can write the annotation, so it counts only below the volume's namespace.</summary>
    public static string Repository(this Resource<ReplicatedVolume> volume) =>
        volume.Metadata.Annotation(RepositoryAnnotation)?.Split('/') is [var space, var uid]
        && space == volume.Key.Namespace && VolumeRules.IsName(uid)
            ? $"{space}/{uid}"
            : $"{volume.Key.Namespace}/{volume.Value.DataUid}";

    public static Promotion Promotion(this Resource<ReplicatedVolume> volume) =>
        Contracts.Promotion.Parse(volume.Metadata.Annotation(PromotionAnnotation));

    public static long Round(this Resource<ReplicatedVolume> volume) => volume.Value.Status?.RecordFill?.Round ?? 0;

    /// <summary>Null if a standby has created the volume.</summary>
    public static long? DemotionRound(this Resource<ReplicatedVolume> volume) =>
        long.TryParse(volume.Metadata.Annotation(DemotionAnnotation), CultureInfo.InvariantCulture, out long round) ? round : null;

    /// <summary>False if it is a standby's copy of another cluster's data.</summary>
    public static bool HasOwnContent(this Resource<ReplicatedVolume> volume) =>
        volume.Holder() is null || volume.Round() <= volume.DemotionRound();

    /// <returns>Null if the annotation is missing or malformed, or names a backup of another namespace.</returns>
    public static StoredBackup? StateOf<T>(Resource<T> resource)
    {
        try
        {
            return resource.Metadata.Annotation(StateAnnotation) is { } text
                && Parser.Parse<StoredBackup>(text) is { Snapshot: not null, Tags: not null } backup
                && StoredBackup.NamespaceIn(backup.Reference) == resource.Key.Namespace && backup.Tags.Namespace == resource.Key.Namespace
                    ? backup
                    : null;
        }
        catch (IOException e) when (e is InvalidProtocolBufferException or InvalidJsonException)
        {
            return null;
        }
    }

    public static string Format(StoredBackup backup) => JsonFormatter.Default.Format(backup);
}
