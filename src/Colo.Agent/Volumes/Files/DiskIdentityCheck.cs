using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;
using static Colo.Replication.DiskVerdicts;

namespace Colo.Agent.Volumes;

/// <summary>
/// Rejects a disk that was replaced, restored, or modified while it was closed. The state stores the file's identity at creation, and its
/// modification time at each clean close. The check runs before each open.
/// </summary>
/// <remarks>
/// After a crash of the node there is no clean close to compare with. But no agent has touched the disk or its lineage in this boot, so a
/// ctime in this boot reveals a restore, even into the same inode. This check cannot detect a rollback of the whole file system, or a
/// restore during an earlier boot. The rollback guards, the peer and the record cover other cases, see the README.
/// </remarks>
internal static class DiskIdentityCheck
{
    /// <summary>A user accepts a rejected disk by writing the volume's UID into this file. The next open deletes the file.</summary>
    public const string AcceptFileName = "accept-disk";

    /// <summary>Enough to restart an agent, also with a new image. An older file was forgotten, or restored from a backup.</summary>
    private static readonly TimeSpan ConsentLifetime = TimeSpan.FromMinutes(15);

    /// <summary>The kernel reports the boot time in whole seconds.</summary>
    private static readonly TimeSpan BootTolerance = TimeSpan.FromSeconds(1);

    public static async Task RequireAsync(ReplicaFiles paths, ReplicaMetadata metadata, ILogger log)
    {
        if (!paths.HasDisk)
        {
            throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{paths.Disk} does not exist");
        }

        FileIdentity found = FileIdentity.Of(paths.Disk);
        string? contradiction =
            metadata.Current.Contradiction(found.Name, found.ChangedMicroseconds) ?? ChangeOfThisBoot(paths, metadata.Current, found);

        // A disk that was changed while no agent ran may be accepted before an agent has rejected it.
        long? rejectedSince = paths.Rejection.Since ?? (contradiction is null ? null : LastChange(paths));
        bool isAccepted = await TryAcceptAsync(rejectedSince, paths, metadata, log);
        if (!isAccepted && contradiction is not null)
        {
            throw NotTrusted($"{paths.Disk} {contradiction}", paths);
        }

        paths.Rejection.Set(false);
    }

    /// <summary>Throws unless a user has accepted the disk despite the contradiction.</summary>
    public static async Task RequireAcceptedAsync(string contradiction, ReplicaFiles paths, ReplicaMetadata metadata, ILogger log)
    {
        if (!await TryAcceptAsync(paths.Rejection.Since, paths, metadata, log))
        {
            throw NotTrusted(contradiction, paths);
        }
    }

    /// <summary>Returns the state after a clean close. It is unclean if the disk's timestamps cannot be synced.</summary>
    public static StoredReplica Closed(ReplicaFiles paths, StoredReplica state)
    {
        try
        {
            FileIdentity settled = FileIdentity.Settled(paths.Disk);

            // The identity stays. If another file has taken the path meanwhile, the next open rejects it.
            return state with { Clean = true, DiskChanged = settled.ChangedMicroseconds };
        }
        catch (IOException)
        {
            return state with { Clean = false };
        }
    }

    /// <summary>Removes the user's consent, and applies it if it is valid. An accepted disk loses its history.</summary>
    /// <param name="rejectedSince">In microseconds since 1970. Null if the replica was healthy.</param>
    private static async Task<bool> TryAcceptAsync(long? rejectedSince, ReplicaFiles paths, ReplicaMetadata metadata, ILogger log)
    {
        StoredReplica known = metadata.Current;
        string accept = Path.Combine(paths.Directory, AcceptFileName);
        if (!Paths.Exists(accept))
        {
            return false;
        }

        if (FaultOfConsent(accept, known.Spec.Uid, rejectedSince) is { } fault)
        {
            File.Delete(accept);
            log.ConsentIgnored(known.Spec.Uid, accept, fault);
            return false;
        }

        // The checkpoint and the map describe the former disk. Its blocks must not be mixed into the accepted one.
        paths.Buffers(known.Spec).Clear();
        paths.Layers.DropDeferredWrites();
        string identity = FileIdentity.Of(paths.Disk).Name;
        if (identity != known.DiskIdentity)
        {
            LineageStore.DeleteMap(paths.Directory);
        }

        await metadata.UpdateAsync(s => s.Accepted(life: Guid.NewGuid().ToString("N")) with
        {
            // A failover whose buffers are gone can only end with the disk as it is.
            Spec = s.NeedsBuffers ? s.Spec with { RecoveryPoint = RecoveryPoint.LatestWrite } : s.Spec,
            DiskIdentity = identity,
            BootId = BootId.Current,
        });
        File.Delete(accept);
        log.DiskAccepted(known.Spec.Uid, accept);
        return true;
    }

    /// <summary>A time in the future counts as expired too, because the clock was set back.</summary>
    private static string? FaultOfConsent(string accept, string uid, long? rejectedSince)
    {
        long written = FileIdentity.Of(accept).ChangedMicroseconds;
        return File.ReadAllText(accept).Trim() != uid ? "it does not contain the volume's UID"
            : Math.Abs(Microseconds(TimeProvider.System.GetUtcNow()) - written) > ConsentLifetime.TotalMicroseconds
                ? $"it has expired: it is valid for {ConsentLifetime.TotalMinutes} minutes"
            : rejectedSince is null ? "the replica was not rejected"
            : written < rejectedSince ? "it is older than the rejection of the replica, or the last change of its files"
            : null;
    }

    private static VolumeFaultException NotTrusted(string contradiction, ReplicaFiles paths) => new(
        VolumeFaultKind.Damaged,
        $"{contradiction}. The disk is not trusted. If the other copy is in sync, this one is rebuilt from it. "
            + $"If you are sure that the disk is right, write the volume's uid into {Path.Combine(paths.Directory, AcceptFileName)}");

    private static long LastChange(ReplicaFiles paths) =>
        LineageStore.FilesIn(paths.Directory).Append(paths.Disk).Max(file => FileIdentity.Of(file).TouchedMicroseconds);

    /// <summary>Checks a replica that was open when the node went down.</summary>
    private static string? ChangeOfThisBoot(ReplicaFiles paths, StoredReplica known, FileIdentity disk)
    {
        bool wasOpen = known is { Clean: false, DiskCreated: true, BootId.Length: > 0 };
        if (!wasOpen || known.WasOpenedIn(BootId.Current) || BootId.Began > DateTimeOffset.MaxValue - BootTolerance)
        {
            return null;
        }

        long began = Microseconds(BootId.Began + BootTolerance);

        // A time in the future proves nothing: the clock was set back or is not set yet. The clock of the former boot may have been ahead,
        // so a change counts only if it came after the last pool probe of that boot.
        long now = Microseconds(TimeProvider.System.GetUtcNow());
        long formerEnd = paths.FormerBootEnded is { } ended ? Microseconds(ended) : 0;
        if (IsOfThisBoot(disk))
        {
            return Changed(disk, "");
        }

        foreach (string file in LineageStore.FilesIn(paths.Directory))
        {
            if (FileIdentity.Of(file) is var found && IsOfThisBoot(found))
            {
                return Changed(found, $"cannot be trusted: {file} ");
            }
        }

        return null;

        bool IsOfThisBoot(FileIdentity what) => what.TouchedMicroseconds > Math.Max(began, formerEnd) && what.TouchedMicroseconds <= now;

        string Changed(FileIdentity what, string of) =>
            $"{of}was changed (content, name, owner or mode) at {Time(what.TouchedMicroseconds)}, "
            + $"after the boot at {Time(began)} and before an agent opened it. "
            + "The replica was open when the node went down, so an old copy may have been restored";
    }

    private static long Microseconds(DateTimeOffset time) => (long)(time - DateTimeOffset.UnixEpoch).TotalMicroseconds;
}
