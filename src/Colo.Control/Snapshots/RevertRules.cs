using System.Globalization;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>One volume of a request for a revert.</summary>
/// <param name="Target">The snapshot to which it returns.</param>
public sealed record RevertedVolume(ReplicatedVolumeSnapshot Target, VolumeRecord? Record)
{
    public string Name => Target.Spec.Volume!;

    /// <summary>The round of its fill that this request begins. A request that continues has stored it.</summary>
    public long Round { get; init; } = (Record?.Fill?.Round ?? 0) + 1;

    /// <summary>The snapshot of its present content, once that object exists.</summary>
    public ReplicatedVolumeSnapshot? Safety { get; init; }

    /// <summary>Why that snapshot is not taken.</summary>
    public SnapshotObstacle? Obstacle { get; init; }

    public long PresentRound => Record?.Fill?.Round ?? 0;

    public bool IsMarked => PresentRound == Round && Record?.Fill?.Revert == Target.RecordedId();

    /// <summary>The content of a revert that has not ended is not worth saving.</summary>
    public bool NeedsSafety => !IsMarked && (Safety is not null || Record is not { AwaitsRevert: true });

    /// <summary>The ID of the snapshot to which it returns if the request fails. Null if its record stays as it is.</summary>
    public string? UndoneBy => IsMarked && Safety is { Metadata.DeletionTimestamp: null } ? Safety.RecordedId() : null;

    /// <summary>It is being reverted to the target, and a failure of the request cannot undo that.</summary>
    public bool IsHeld => UndoneBy is null && Record is { AwaitsRevert: true } && Record.Fill!.Revert == Target.RecordedId();
}

/// <summary>
/// A revert checks all its volumes, saves their content as snapshots, stores the rounds of a group, and then marks the records. If a
/// volume refuses after that, the marked ones return to their saved content.
/// </summary>
public static class RevertRules
{
    /// <summary>Part of the name of a snapshot that holds the former content.</summary>
    public const string SafetyName = "before-revert";

    public const string NotSaved = "the present content cannot be saved first";

    /// <summary>A request that returns with a backup of the cluster must not run again.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(1);

    /// <summary>The value of <see cref="ReplicatedVolumeSnapshot.RevertAnnotation"/>.</summary>
    public static string Request(DateTimeOffset now, bool isOfGroup) =>
        now.UtcDateTime.ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture)
        + (isOfGroup ? ReplicatedVolumeSnapshot.RevertGroupSuffix : "");

    public static int SizeOf(ReplicatedVolumeSnapshot snapshot, string request) =>
        request.EndsWith(ReplicatedVolumeSnapshot.RevertGroupSuffix, StringComparison.Ordinal) ? snapshot.Spec.GroupSize : 1;

    /// <summary>Why the request must not mark another record, or null.</summary>
    /// <param name="snapshot">The one with the request.</param>
    public static string? Refusal(
        ReplicatedVolumeSnapshot snapshot, string request, IReadOnlyList<RevertedVolume> volumes, DateTimeOffset now) =>
        volumes.Count != SizeOf(snapshot, request) ? "some snapshots or volumes of this group are missing. Revert the others one by one"
        : volumes.Where(volume => !volume.IsMarked).Select(volume => Refusal(request, volume, now)).FirstOrDefault(why => why is not null);

    /// <summary>The message of a request whose records are all marked.</summary>
    public static string Describe(IReadOnlyList<RevertedVolume> volumes)
    {
        string subject = volumes is [var only]
            ? $"the volume {only.Name} returns to this snapshot"
            : $"{volumes.Count} volumes return to this group";
        string[] places =
        [
            .. volumes.Select(volume => volume.Safety).OfType<ReplicatedVolumeSnapshot>()
                .Select(safety => safety.Spec.Group is { } group ? $"group {group}" : $"snapshot {safety.Metadata.Name}")
                .Distinct(StringComparer.Ordinal),
        ];
        return places.Length == 0
            ? $"{subject}, in place of the revert that had not ended"
            : $"{subject}. {(volumes.Count > 1 ? "Their" : "Its")} former content is in the {StoredSnapshots.Listed(places)}";
    }

    /// <summary>Ends the message of a refusal. Null if the stored rounds of the group can be dropped.</summary>
    public static string? NotUndone(IReadOnlyList<RevertedVolume> volumes) =>
        volumes.Count > 1 && volumes.Where(volume => volume.IsHeld).Select(volume => volume.Name).ToArray() is [_, ..] held
            ? $". A revert of {StoredSnapshots.Listed(held)} has begun, and is not undone"
            : null;

    private static string? Refusal(string request, RevertedVolume volume, DateTimeOffset now)
    {
        string time = request.Replace(ReplicatedVolumeSnapshot.RevertGroupSuffix, "", StringComparison.Ordinal);
        if (!DateTimeOffset.TryParse(time, CultureInfo.InvariantCulture, DateTimeStyles.AssumeUniversal, out DateTimeOffset made))
        {
            return $"the value of {ReplicatedVolumeSnapshot.RevertAnnotation} must be the present time in RFC 3339";
        }

        bool isExpired = (now - made).Duration() > Lifetime;
        return volume switch
        {
            { Obstacle: { } obstacle } when isExpired || obstacle.Reason is SnapshotRefusal.LimitReached or SnapshotRefusal.NoSpace =>
                $"{NotSaved}: {obstacle.Message}",
            _ when isExpired => $"expired: it was made at {made:u}, and it is {now:u} now. A revert must begin within a minute",
            { Target.Metadata.DeletionTimestamp: not null } => "the snapshot is being deleted",
            { Safety.Metadata.DeletionTimestamp: not null } => "the snapshot of the present content was deleted",
            _ => volume.Round == volume.PresentRound + 1 ? null : "another revert has come first",
        };
    }
}
