using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation;

/// <summary>Reads the statuses for which the commands of snapshots and restores wait.</summary>
internal static class StatusWaits
{
    /// <summary>A copy takes as long as its size requires.</summary>
    public static readonly TimeSpan CopyTimeout = TimeSpan.FromDays(1);

    public static async Task<ReplicatedVolumeStatus?> StatusOfAsync(this IVolumes volumes, ObjectKey volume, CancellationToken token) =>
        (await volumes.FindAsync(volume.Namespace, volume.Name, token))?.Status
        ?? throw new CommandException(ExitCode.Failed, $"the volume {volume} was deleted");

    /// <summary>Polls a snapshot and prints its progress.</summary>
    /// <param name="isDone">Gets null once the snapshot is gone.</param>
    /// <param name="afterwards">Says what follows after a timeout.</param>
    /// <returns>The row with the status that has ended the wait.</returns>
    public static async Task<SnapshotRow> UntilAsync(
        this IInstallation installation, SnapshotRow row, Func<SnapshotStatus?, bool> isDone, TimeSpan timeout, string afterwards,
        CancellationToken token)
    {
        ProgressLines lines = new(row.Name);
        IController controller = await installation.LookAtControllerAsync(token);
        string text = "";
        if (await installation.UntilAsync(LookAsync, timeout, token) is { } done)
        {
            return done;
        }

        (bool? runs, string sentence) = await controller.EvaluateAsync(token);
        throw new CommandException(
            runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
            $"{row.Name}: no outcome within {new Duration(timeout)}: {(runs == false || text.Length == 0 ? sentence : text)}"
            + $"{Environment.NewLine}{afterwards}");

        async Task<SnapshotRow?> LookAsync()
        {
            SnapshotStatus? status = await installation.Snapshots.StatusAsync(row, token);
            if (isDone(status))
            {
                return row with { Snapshot = row.Snapshot with { Status = status } };
            }

            lines.Print(text = Describe(status ?? throw Deleted(row)));
            return null;
        }
    }

    public static CommandException Deleted(SnapshotRow row) => new(ExitCode.Failed, $"the snapshot {row.Name} was deleted meanwhile");

    private static string Describe(SnapshotStatus status) => status switch
    {
        { Phase: SnapshotPhase.Uploading, Backup: { Reason: { } reason } failed } => $"{reason}: {failed.Message}",
        { Phase: SnapshotPhase.Uploading, Backup: { } upload } =>
            "uploading, " + ProgressLines.Describe(upload.Percent, upload.BytesPerSecond, upload.Remaining?.Value),
        { Backup.Check: { Percent: { } percent } check } =>
            $"checking, {ProgressLines.Describe(percent, 0, null)} {check.Reason}".TrimEnd(),
        _ => status.Message,
    };
}
