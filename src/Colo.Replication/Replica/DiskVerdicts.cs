using System.Globalization;

namespace Colo.Replication;

/// <summary>Compares a disk with the stored state before an open. The agent and the simulator only supply what they observe.</summary>
public static class DiskVerdicts
{
    public static bool WasOpenedIn(this StoredReplica last, string boot) => last.BootId.StartsWith(boot, StringComparison.Ordinal);

    /// <summary>False if a new <see cref="IReplicaFiles.CacheLife"/> begins.</summary>
    /// <param name="isCacheIntact">Since the last open, the pool has stayed mounted and no flush has failed or hung.</param>
    public static bool KeepsCacheLife(this StoredReplica last, string boot, Func<bool> isCacheIntact) =>
        last.WasOpenedIn(boot) && (last.Clean || isCacheIntact());

    /// <summary>Returns why the file is not the disk that the replica left, or null.</summary>
    public static string? Contradiction(this StoredReplica known, string identity, long changedMicroseconds) =>
        known.DiskIdentity.Length > 0 && known.DiskIdentity != identity
            ? $"is another file ({identity}) than the disk of this replica ({known.DiskIdentity}): it was replaced or restored"
        : known is { Clean: true, DiskChanged: > 0 } && known.DiskChanged != changedMicroseconds
            ? $"was changed at {Time(changedMicroseconds)}, after the replica's last write at {Time(known.DiskChanged)}"
        : null;

    public static string Time(long microseconds) =>
        DateTime.UnixEpoch.AddMicroseconds(microseconds).ToString("O", CultureInfo.InvariantCulture);
}
