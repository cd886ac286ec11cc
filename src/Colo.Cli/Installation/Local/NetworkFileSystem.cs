namespace Colo.Cli.Installation.Local;

/// <summary>The agents rely on locks, flushes and the identity of files, which these file systems may lose with their server.</summary>
internal static class NetworkFileSystem
{
    /// <summary>The names in /proc/self/mountinfo. <see cref="DriveType.Network"/> includes local ones, such as ecryptfs.</summary>
    private static readonly HashSet<string> Types = new(StringComparer.Ordinal)
    {
        "9p", "afs", "beegfs", "ceph", "cifs", "gpfs", "lustre", "nfs", "nfs4", "smb3", "vboxsf", "fuse.ceph-fuse", "fuse.gcsfuse",
        "fuse.glusterfs", "fuse.gvfsd-fuse", "fuse.rclone", "fuse.s3fs", "fuse.sshfs", "fuse.vmhgfs-fuse",
    };

    /// <summary>Returns why no installation may begin in this directory, or null. The directory need not exist yet.</summary>
    public static string? RefusalOf(string directory)
    {
        string existing = directory;
        while (!Directory.Exists(existing))
        {
            existing = Path.GetDirectoryName(existing)!;
        }

        string type = new DriveInfo(existing).DriveFormat;
        return Types.Contains(type)
            ? $"{directory} is on a network file system ({type}), where volumes can lose writes. "
                + "Give each command a --dir on a local disk"
            : null;
    }
}
