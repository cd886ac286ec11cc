using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Reports backups that are damaged or fail, once for each target and cause, and volumes without a recent backup.</summary>
internal static class BackupsCheck
{
    /// <summary>A weekly schedule stays below this. A schedule that is late reports that itself, after an hour.</summary>
    private static readonly TimeSpan MaxAge = TimeSpan.FromDays(8);

    public static IEnumerable<Finding> Of(Safety facts, DateTimeOffset now)
    {
        ReplicatedVolumeSnapshot[] all =
            [.. facts.Snapshots.Value.Where(one => one.Status is { Backup: not null, Phase: not SnapshotPhase.Deleting })];
        IEnumerable<Finding> faults =
            from snapshot in all
            let fault = FaultOf(snapshot.Status!.Backup!)
            where fault is not null
            group (snapshot, fault) by (snapshot.Spec.BackupTarget, fault.Verb, fault.Reason) into alike
            select Describe(alike.First().snapshot, alike.First().fault, others: alike.Count() - 1);
        Finding[] found = [.. faults, .. Unreachable(facts), .. Ages(facts, all, now)];
        return found.Length == 0 && all.Length > 0 ? [Finding.Ok($"{all.Length} without a known fault")] : found;
    }

    private static IEnumerable<Finding> Unreachable(Safety facts) =>
        from volume in facts.Volumes.Value
        from condition in volume.Status?.Conditions ?? []
        where condition is { Type: ConditionType.BackupsReachable, Status: "False" }
        group volume by condition.Message into alike
        select Finding.Warning(
            $"The volume {alike.First().Label} cannot be restored now{Checks.Like(alike.Count() - 1)}: {alike.Key}.",
            "Follow the runbook ColoBackupFailing.");

    /// <summary>A deleted volume may have had the same name. Its repository has another UID, and its backups are older.</summary>
    private static bool IsOf(Safety.Volume volume, SnapshotStatus backup) => backup.Time >= volume.Metadata.CreationTimestamp
        || backup.Backup!.Reference!.Contains($"/{volume.Status?.AdoptedUid ?? volume.Metadata.Uid}/", StringComparison.Ordinal);

    /// <summary>A read-only volume is a CD, whose content comes from its source.</summary>
    private static IEnumerable<Finding> Ages(Safety facts, ReplicatedVolumeSnapshot[] all, DateTimeOffset now)
    {
        ILookup<(string, string?), SnapshotStatus> intact = all.Where(one => one.Status!.Backup is { Reference: not null, Damage: null })
            .ToLookup(one => (one.Metadata.Namespace, one.Spec.Volume), one => one.Status!);
        (string Label, TimeSpan? Age)[] oldestFirst =
        [
            .. from volume in facts.Volumes.Value
               where CopiesCheck.IsInUse(volume.Metadata) && volume.Spec?.ReadOnly != true
               let age = now - intact[(volume.Metadata.Namespace, volume.Metadata.Name)]
                   .Where(one => IsOf(volume, one)).Max(one => one.Time)
               orderby age descending
               select (volume.Label, age),
        ];
        if (oldestFirst.Where(one => one.Age is null).ToArray() is [var bare, .. var others])
        {
            yield return Finding.Warning($"The volume {bare.Label} has no backup{Checks.Like(others.Length)}.", facts.HowToBackUp);
        }

        if (oldestFirst.Where(one => one.Age > MaxAge).ToArray() is [var stale, .. var more])
        {
            yield return Finding.Warning(
                $"The volume {stale.Label} has had no backup for {stale.Age!.Value.Days} days{Checks.Like(more.Length)}.",
                facts.HowToBackUp);
        }
        else if (oldestFirst is [{ Age: { } longest }, ..] && oldestFirst.All(one => one.Age is not null))
        {
            yield return Finding.Ok($"each volume has a backup that is at most {Age.Span(longest)} old");
        }
    }

    private static Fault? FaultOf(BackupStatus backup) => backup switch
    {
        { Damage: { } loss } => new("is damaged", loss.Reason, loss.Message, Remedy: null),
        { Reason: { } reason } => new("fails", reason, backup.Message, "Remove that cause, or delete that snapshot."),
        { Check: { Reason: { } reason } check } => new(
            "has failed its check", reason, check.Message, $"Remove that cause. Then run `{CalledAs.Command} backup check -A --quick`."),
        _ => null,
    };

    private static Finding Describe(ReplicatedVolumeSnapshot snapshot, Fault fault, int others)
    {
        (string space, string name) = (snapshot.Metadata.Namespace, snapshot.Metadata.Name);
        string message = $"The backup of {space}/{name} in {snapshot.Spec.BackupTarget ?? snapshot.Status!.Backup!.Target} {fault.Verb} "
            + $"({fault.Reason}){Checks.Like(others)}. {fault.Message}";
        string first = fault.Reason == UnreadableBlocks.Reason ? "Overwrite those blocks from the guest. Then take a" : "Take a full";
        string remedy = fault.Remedy ?? $"{first} backup of the volume, and delete the damaged ones that you do not need.";

        // Only a local backup has no target in its spec. Its message names the repair.
        string? command = snapshot.Spec.BackupTarget is null ? null : $"kubectl -n {space} describe rvsnap {name}";
        return new(fault.Remedy is null ? CheckResult.Problem : CheckResult.Warning, message, remedy, command);
    }

    /// <param name="Remedy">Null if data is lost.</param>
    private sealed record Fault(string Verb, string Reason, string? Message, string? Remedy);
}
