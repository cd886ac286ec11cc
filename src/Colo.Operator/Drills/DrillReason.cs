namespace Colo.Operator.Drills;

/// <summary>The values of <see cref="Contracts.DrillResult.Reason"/>. docs/tasks/drill.md has the remedy for each.</summary>
internal static class DrillReason
{
    public const string DamagedBackup = "DamagedBackup";
    public const string BackupNotChecked = "BackupNotChecked";
    public const string NoRoom = "NoRoom";
    public const string CannotClone = "CannotClone";
    public const string CannotStart = "CannotStart";
    public const string NotBootable = "NotBootable";
    public const string GuestStopped = "GuestStopped";
    public const string NoSignOfBoot = "NoSignOfBoot";
    public const string CorruptFilesystem = "CorruptFilesystem";
    public const string LogNotReplayed = "LogNotReplayed";
    public const string FilesystemNotChecked = "FilesystemNotChecked";
}
