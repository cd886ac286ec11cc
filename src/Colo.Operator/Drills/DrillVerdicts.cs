using System.Text.RegularExpressions;
using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Backups;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Drills;

/// <summary>Decides what the reports of colo-backup, a keeper and an agent prove. Does no I/O.</summary>
internal static partial class DrillVerdicts
{
    /// <summary>More than a boot loader saves, and less than a system writes once it has mounted its root.</summary>
    private const long WritesOfASystemBytes = 64 << 10;

    /// <summary>Null if the check has ended, and has found nothing.</summary>
    /// <param name="hasNewerBackup">The other cluster may then have removed this one on purpose.</param>
    public static StepOutcome? OfBackup(CheckBackupReply reply, string volume, bool hasNewerBackup) => reply switch
    {
        { IsRunning: true, Failure: null or { Reason: "DamagedRepository" or "MixedRepository" } } => new Working(
            $"The backups of {volume} are being checked"
            + (reply.TotalBytes > 0 ? $": {100 * reply.DoneBytes / reply.TotalBytes}% of {Display(reply.TotalBytes)}." : ".")),
        { Damage.Cause.Reason: "NoSuchBackup" } when hasNewerBackup => new Lost($"The applied backup of {volume} is gone."),
        { Damage: { } damage } => new Ended(
            DrillReason.DamagedBackup,
            $"The backup of {volume} {(damage.LostBytes > 0 ? $"has lost {Display(damage.LostBytes)}" : "cannot be read")}: "
            + Sentence(BackupLoss.Of(damage).Message)),
        { Failure: { Reason: "DamagedRepository" or "MixedRepository" } defect } => new Ended(
            DrillReason.DamagedBackup, $"The repository of {volume} needs a repair: {Sentence(BackupConnection.TextOf(defect))}"),
        { Failure: { } failure } => new Waiting(
            DrillReason.BackupNotChecked, $"The backups of {volume} cannot be checked: {Sentence(BackupConnection.TextOf(failure))}"),
        _ => null,
    };

    /// <param name="report">Null if the clone has no keeper that answers.</param>
    /// <param name="lacksAgent">The administrator accepts weaker evidence for this VM.</param>
    public static StepOutcome OfBoot(VmStatus clone, BootReport? report, bool lacksAgent, Duration timeout)
    {
        if (report is { HasAgentAnswered: true })
        {
            return new Ended(null, "The clone has booted, and its guest agent has answered.");
        }

        if (report is not null && LoginPrompt.IsMatch(report.Console.ToStringUtf8()))
        {
            return new Ended(null, "The clone has booted to a login prompt on its serial console.");
        }

        // Only a machine that has run has a type. An end before that is a fault of the node.
        if (clone.Record is { MachineType: not null, LastStop: { } stop })
        {
            return new Ended(DrillReason.GuestStopped, $"The clone has ended before it had booted: {Sentence(stop.Reason)}");
        }

        if (report is not { IsRunning: true })
        {
            return new Waiting(
                clone.Reason == VmStatusReason.NoRoom ? DrillReason.NoRoom : DrillReason.CannotStart,
                clone.Phase is VmPhase.Protected or VmPhase.NotProtected
                    ? "The keeper of the clone does not answer."
                    : $"The clone has not started. {Sentence(clone.Message)}");
        }

        bool hasWritten = report.WrittenBytes >= WritesOfASystemBytes;
        Ended atTimeout = (report.HasSystem, lacksAgent && hasWritten) switch
        {
            (false, _) => new(DrillReason.NotBootable, $"The clone has not left its firmware or boot loader within {timeout}."),
            (true, true) => new(
                null, $"The clone's operating system has started, written to its disks and run for {timeout}. It has no guest agent."),
            _ => new(
                DrillReason.NoSignOfBoot,
                $"The clone's operating system has started, but neither a guest agent nor a login prompt appeared within {timeout}"
                + (hasWritten
                    ? ". If its screen shows that it has booted, install the agent, or add the VM to spec.drill.withoutAgent."
                    : ", and it has written next to nothing. Its screen or console may show why.")),
        };
        return new Waiting("The clone boots.", atTimeout, Progress: 1);
    }

    /// <param name="volumeMode">Of the claim. Empty if it is unknown.</param>
    public static Ended OfFilesystem(CheckFilesystemReply reply, string volumeMode)
    {
        string name = reply.Filesystem == "xfs" ? "XFS" : "ext4", checker = reply.Filesystem == "xfs" ? "xfs_repair" : "e2fsck";
        return reply.Verdict switch
        {
            FilesystemVerdict.Sound => new(null, $"{checker} has found no error in the clone's {name} filesystem."),
            FilesystemVerdict.Corrupt => new(
                DrillReason.CorruptFilesystem, $"The {name} filesystem is damaged: {Sentence(Printable.Of(reply.Findings, 400))}"),
            FilesystemVerdict.NeedsMount => new(
                DrillReason.LogNotReplayed,
                "The XFS filesystem was not checked, because only a mount can replay its log. Allow that with spec.drill.mountXfs."),
            FilesystemVerdict.Blank => new(null, "The claim is empty, so it has no filesystem to check."),
            FilesystemVerdict.OnlyReadable when volumeMode == "Filesystem" =>
                new(DrillReason.CorruptFilesystem, "The claim has data, but no superblock of ext4 or XFS."),
            FilesystemVerdict.OnlyReadable => new(null, "All blocks of the raw claim can be read. Their content was not checked."),
            _ => new(DrillReason.FilesystemNotChecked, "The agent has sent no verdict."),
        };
    }

    public static string Sentence(string text) => text is [] or [.., '.' or '?'] ? text : text + ".";

    private static string Display(long bytes) => new ByteQuantity(bytes).ToDisplayString();

    /// <summary>A getty's prompt. systemd starts none in its emergency mode, and an initramfs has none.</summary>
    [GeneratedRegex(@"(^|[\r\n])(?!Last )([-\w.()]{1,64} )?login: ", RegexOptions.ExplicitCapture | RegexOptions.CultureInvariant, 1000)]
    private static partial Regex LoginPrompt { get; }
}
