using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Reports backups that are damaged or fail, once for each target and cause. It is silent in a cluster without backups.</summary>
internal static class BackupsCheck
{
    public static IEnumerable<Finding> Of(InstalledObjects installation)
    {
        ReplicatedVolumeSnapshot[] all =
            installation.Served.OrNull?.Contains(ReplicatedVolumeSnapshot.Plural, StringComparer.Ordinal) == true
                ? [.. installation.Snapshots.Value.Where(one => one.Status is { Backup: not null, Phase: not SnapshotPhase.Deleting })]
                : [];
        IEnumerable<Finding> faults =
            from snapshot in all
            let fault = FaultOf(snapshot.Status!.Backup!)
            where fault is not null
            group (snapshot, fault) by (snapshot.Spec.BackupTarget, fault.Verb, fault.Reason) into alike
            select Describe(alike.First().snapshot, alike.First().fault, others: alike.Count() - 1);
        return all.Length == 0 ? [] : faults.DefaultIfEmpty(Finding.Ok($"{all.Length} without a known fault"));
    }

    private static Fault? FaultOf(BackupStatus backup) => backup switch
    {
        { Damage: { } loss } => new("is damaged", loss.Reason, loss.Message, IsLoss: true),
        { Reason: { } reason } => new("fails", reason, backup.Message, IsLoss: false),
        { Check: { Reason: { } reason } check } => new("has failed its check", reason, check.Message, IsLoss: false),
        _ => null,
    };

    private static Finding Describe(ReplicatedVolumeSnapshot snapshot, Fault fault, int others)
    {
        (string space, string name) = (snapshot.Metadata.Namespace, snapshot.Metadata.Name);
        string message = $"The backup of {space}/{name} in {snapshot.Spec.BackupTarget} {fault.Verb} ({fault.Reason})"
            + $"{(others > 0 ? $", like {others} more" : "")}. {fault.Message}";
        string command = $"kubectl -n {space} describe rvsnap {name}";
        string first = fault.Reason == UnreadableBlocks.Reason ? "Overwrite those blocks from the guest. Then take a" : "Take a full";
        return fault.IsLoss
            ? Finding.Problem(message, $"{first} backup of the volume, and delete the damaged ones that you do not need.", command)
            : Finding.Warning(message, "Remove that cause.", command);
    }

    private sealed record Fault(string Verb, string Reason, string? Message, bool IsLoss);
}
