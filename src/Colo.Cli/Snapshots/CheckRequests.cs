using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

/// <summary>Makes the operator check the backups of snapshots. It annotates them, so it needs no rights beyond them.</summary>
/// <param name="timeout">Null means that of a copy.</param>
internal sealed class CheckRequests(ClusterConnection cluster, TimeSpan? timeout)
{
    public SnapshotClient Client { get; } = new(cluster);

    /// <summary>A new value for <see cref="BackupCheck.RequestAnnotation"/>.</summary>
    public static string New(string prefix = "read") => $"{prefix}-{Guid.NewGuid():N}";

    public static bool HasBackup(SnapshotStatus? status) => status is { Phase: not SnapshotPhase.Deleting, Backup.Reference: not null };

    public static string RepositoryOf(SnapshotRow row) =>
        $"{row.Snapshot.Spec.BackupTarget}/{StoredBackup.RepositoryIn(row.Status.Backup!.Reference!)}";

    /// <returns>The rows with their answers.</returns>
    public async Task<List<SnapshotRow>> SubmitAsync(List<SnapshotRow> rows, string request, CancellationToken token)
    {
        List<SnapshotRow> answered = [];
        foreach (IGrouping<string, SnapshotRow> repository in rows.GroupBy(RepositoryOf, StringComparer.Ordinal))
        {
            // A schedule may have deleted some while another repository was read.
            foreach (SnapshotRow row in await UntilAsync(repository, _ => true, token))
            {
                await Client.AnnotateAsync(row, [new(BackupCheck.RequestAnnotation, request)], token);
            }

            answered.AddRange(await UntilAsync(repository, status => status.Backup!.Check?.Request == request, token));
        }

        return answered;
    }

    /// <summary>Leaves out the snapshots that are deleted or lose their target meanwhile.</summary>
    public async Task<List<SnapshotRow>> UntilAsync(
        IEnumerable<SnapshotRow> rows, Predicate<SnapshotStatus> isDone, CancellationToken token)
    {
        List<SnapshotRow> ended = [];
        foreach (SnapshotRow row in rows)
        {
            ended.Add(await UntilAsync(row, now => !HasBackup(now) || isDone(now!), "It continues", token));
        }

        return ended.FindAll(row => HasBackup(row.Snapshot.Status));
    }

    public Task<SnapshotRow> UntilAsync(SnapshotRow row, Func<SnapshotStatus?, bool> isDone, string afterwards, CancellationToken token) =>
        cluster.UntilAsync(row, isDone, timeout ?? StatusWaits.CopyTimeout, afterwards, token);
}
