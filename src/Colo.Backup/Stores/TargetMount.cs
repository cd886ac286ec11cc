using Colo.Contracts;
using Colo.Linux;

namespace Colo.Backup.Stores;

/// <summary>Lets a call run only on the target's filesystem, and names the cause of its failure. Thread-safe.</summary>
/// <param name="requiresMarker">If false, the directory that the first call finds is the target.</param>
internal sealed class TargetMount(string root, bool requiresMarker)
{
    private const int EPERM = 1, ENOENT = 2, EACCES = 13, ENOTDIR = 20, ENOSPC = 28, EROFS = 30, ENOTCONN = 107, ESTALE = 116, EDQUOT = 122;

    /// <summary>A container keeps the mounts with which its pod has started.</summary>
    private const string Restart = "In a cluster, then delete the target's pod";

    private string? identity;

    /// <summary>Blocks for as long as the filesystem does.</summary>
    /// <param name="operation">Receives the path of the target's top, with a slash at its end. It may run twice.</param>
    public T Run<T>(Func<string, T> operation, int attempts = 2)
    {
        string top = root + "/";
        try
        {
            using OpenDirectory directory = Open();
            top = directory.Path;
            RequireMarker(top);
            if (Interlocked.CompareExchange(ref identity, directory.Identity, null) is { } first && first != directory.Identity)
            {
                throw new BackupException(
                    FailureReason.NotMounted, $"{root} was unmounted or replaced while it was in use. Mount it. {Restart}");
            }

            T result = operation(top);

            // A server can lose the disk behind its export at any time. Its files must not look deleted then.
            RequireMarker(top);
            return result;
        }
        catch (IOException e) when (e.HResult == ESTALE && attempts > 1)
        {
            // Another NFS client may only have deleted the file that was open.
            return Run(operation, attempts - 1);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw Explain(e, e.Message.Replace(top[..^1], root, StringComparison.Ordinal).TrimEnd('.'));
        }
    }

    /// <summary>An NFS client remembers for up to a minute that a name is missing, even if another client has created it since.</summary>
    /// <returns>False if a folder above the path is missing.</returns>
    public static bool RevalidateParents(string top, string path)
    {
        try
        {
            for (int slash = path.IndexOf('/'); slash >= 0; slash = path.IndexOf('/', slash + 1))
            {
                new OpenDirectory(top + path[..slash]).Dispose();
            }

            return true;
        }
        catch (IOException e) when (e.HResult is ENOENT or ENOTDIR)
        {
            return false;
        }
    }

    public static BackupException Full(string cause) =>
        new(FailureReason.StoreFull, $"{cause}. Enlarge the filesystem, or delete snapshots and purge their backups");

    private OpenDirectory Open()
    {
        try
        {
            return new(root);
        }
        catch (IOException e) when (e.HResult is ENOENT or ENOTDIR)
        {
            throw requiresMarker ? Unmarked() : new BackupException(FailureReason.NoSuchBucket, $"the directory {root} does not exist");
        }
    }

    private void RequireMarker(string top)
    {
        if (requiresMarker && !Paths.Exists(top + BackupDirectory.Marker))
        {
            throw Unmarked();
        }
    }

    private BackupException Unmarked() => new(
        FailureReason.NotMounted,
        $"the file {root}/{BackupDirectory.Marker} is missing, so the target's disk or share may not be mounted. Mount it. {Restart}. "
        + "Only if this is a new target, create that empty file");

    private static BackupException Explain(Exception e, string cause) => e switch
    {
        { HResult: ESTALE or ENOTCONN } => new(
            FailureReason.NotMounted, $"the mount is stale ({cause}). Export the share as before, or mount it again. {Restart}"),
        { HResult: EROFS } => new(FailureReason.AccessDenied, $"{cause}. Export and mount the target with write access"),
        UnauthorizedAccessException or { InnerException: UnauthorizedAccessException } or { HResult: EACCES or EPERM } => new(
            FailureReason.AccessDenied,
            $"{cause}. The user of colo-backup must own the target's files. In a cluster, that is the target's runAsUser"),
        { HResult: ENOSPC or EDQUOT } => Full(cause),
        _ => new(FailureReason.StoreUnavailable, cause),
    };
}
