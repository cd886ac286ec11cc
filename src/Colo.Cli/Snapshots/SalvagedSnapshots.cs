using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

/// <summary>Imports a damaged backup again with spec.skipDamaged. So no restore of the original snapshot gets zeroes.</summary>
internal static class SalvagedSnapshots
{
    private const string Suffix = "-salvaged";

    /// <returns>The snapshot to restore. Its status lists what is lost.</returns>
    public static async Task<SnapshotRow> PrepareAsync(CheckRequests checks, SnapshotRow row, CancellationToken token)
    {
        if (row.Status.Backup?.Reference is not { } reference || !IsReadFromBackup(row.Status))
        {
            return row;
        }

        // The list must be complete before the restore, because a claim may be filled long after this command.
        row = await CheckAsync(checks, row, CheckRequests.New(), token);
        if (row.Status.Backup!.Damage is not { LostBytes: > 0 } || row.Snapshot.Spec.SkipDamaged == true)
        {
            return row;
        }

        ObjectMetadata metadata = new()
        {
            Name = row.Key.Name + Suffix,
            Namespace = row.Key.Namespace,
            Annotations = row.Claim is null ? null : SnapshotClient.OriginAnnotations(row.Claim, SnapshotOrigin.Of(row.Snapshot)),
        };
        SnapshotSpec spec = new() { BackupTarget = row.Snapshot.Spec.BackupTarget, Backup = reference, SkipDamaged = true };
        ReplicatedVolumeSnapshot imported = await checks.Client.FindAsync(new(metadata.Namespace, metadata.Name), token)
            ?? await checks.Client.CreateAsync(new() { Metadata = metadata, Spec = spec }, token);
        if (imported.Spec != spec)
        {
            throw new CommandException(ExitCode.Failed, $"another snapshot is named {metadata.Name}");
        }

        SnapshotRow salvaged = row.Claim is null ? new(imported) : SnapshotRow.OfClaim(imported, row.Claim, row.Namespace);
        salvaged = await checks.UntilAsync(salvaged, status => status?.Backup?.Reference is not null, "Repeat this command", token);
        Console.WriteLine($"snapshot {salvaged.Namespace}/{salvaged.Name} holds what is intact. Delete it after the restore");
        return await CheckAsync(checks, salvaged, row.Status.Backup.Check!.Request!, token);
    }

    /// <summary>The nodes cannot supply the blocks that they could not read for the backup.</summary>
    public static bool IsReadFromBackup(SnapshotStatus status) =>
        status is { Nodes.Count: 0 } or { Backup.Damage.Reason: UnreadableBlocks.Reason };

    private static async Task<SnapshotRow> CheckAsync(CheckRequests checks, SnapshotRow row, string request, CancellationToken token) =>
        await checks.SubmitAsync([row], request, token) switch
        {
            [{ Status.Backup.Check: { Reason: not (null or "DamagedRepository") } failed }] =>
                throw new CommandException(ExitCode.Failed, $"{failed.Reason}: {failed.Message}"),
            [var answered] => answered,
            _ => throw StatusWaits.Deleted(row),
        };
}
