namespace Colo.Backup.Restic;

/// <summary>A cluster that follows a target, and uploads nothing to it, leaves its upkeep to the cluster that does. Thread-safe.</summary>
internal sealed class TargetUse
{
    public bool IsFollowed { get; set; }

    public bool HasUploads { get; set; }

    public bool OnlyReads => IsFollowed && !HasUploads;
}
