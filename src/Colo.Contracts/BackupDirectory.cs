namespace Colo.Contracts;

/// <summary>A backup target on a filesystem.</summary>
public static class BackupDirectory
{
    /// <summary>An empty file at its top. The folder that remains without the mount lacks it.</summary>
    public const string Marker = "colo-target";

    /// <summary>A NAS can need half a minute to spin up its disks.</summary>
    public static readonly TimeSpan DefaultTimeout = TimeSpan.FromMinutes(1);
}
