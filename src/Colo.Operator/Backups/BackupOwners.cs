using Colo.Contracts;

namespace Colo.Operator.Backups;

/// <summary>A backup counts only below the namespace in its tags. So the first part of a reference names its owner.</summary>
internal static class BackupOwners
{
    /// <summary>It also applies to administrators, who would otherwise import a copy for the tenant in whose folder it lies.</summary>
    public static BackupFailure? RefusalOf(StoredBackup backup) =>
        StoredBackup.NamespaceIn(backup.Reference) is var folder && StoredBackup.OwnerOf(backup.Tags) == folder
            ? null
            : new()
            {
                Reason = BackupReason.OtherNamespace,
                Message = $"it was not made in the namespace {folder}. A backup counts only in the folder of its own namespace",
            };
}
