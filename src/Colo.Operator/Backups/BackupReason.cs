namespace Colo.Operator.Backups;

/// <summary>Values of status.backup.reason that the operator adds to those of colo-backup.</summary>
internal static class BackupReason
{
    public const string UnknownTarget = "UnknownTarget";
    public const string TargetUnavailable = "TargetUnavailable";
    public const string InvalidRequest = "InvalidRequest";
    public const string OtherNamespace = "OtherNamespace";
    public const string PromotedElsewhere = "PromotedElsewhere";
    public const string DamagedRepository = "DamagedRepository";
    public const string NoSuchBackup = "NoSuchBackup";
    public const string SourceUnavailable = "SourceUnavailable";
}
