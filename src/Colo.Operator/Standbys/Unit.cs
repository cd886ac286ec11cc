using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Standbys;

/// <summary>One VM, or the claims of a group. Its disks advance together. It holds everything that the planner decides on.</summary>
/// <param name="Sets">The complete sets that have all its workloads, the newest first.</param>
internal sealed record Unit(IReadOnlyList<WorkloadKey> Workloads, IReadOnlyList<BackupSet> Sets)
{
    public WorkloadKey Key => Workloads[0];

    public bool IsVm => Key.Kind == WorkloadKind.Vm;

    /// <summary>The disks of all sets, and those that the VM has here.</summary>
    public IReadOnlyList<Disk> Disks { get; init; } = [];

    /// <summary>The newest set of which each member has a snapshot here. It may lack a claim that has just joined the group.</summary>
    public BackupSet? Applied { get; init; }

    public Resource<ProtectedVirtualMachine>? Vm { get; init; }

    /// <summary>Why nothing of it may be touched.</summary>
    public Finding? Conflict { get; init; }

    /// <summary>Why it could not start here. It is followed nevertheless.</summary>
    public Finding? Lack { get; init; }

    /// <summary>Why the target may have a newer state than the sets, or null.</summary>
    public string? Doubt { get; init; }

    /// <summary>Some of its claims have newer backups, which are not of the whole group.</summary>
    public bool AwaitsGroup { get; init; }

    /// <summary>The promotions in the target, by repository.</summary>
    public Func<string, Promotion[]> Notes { get; init; } = _ => [];

    /// <summary>Why a backup could not be read lately, by reference.</summary>
    public Func<string, BackupFailure?> FailureOf { get; init; } = _ => null;

    public IEnumerable<Disk> Present => Disks.Where(disk => disk.Volume is not null);

    /// <summary>A disk that has left the VM counts for neither, because it is not promoted or demoted.</summary>
    public bool HasHeldPart => Vm?.Holder() is not null || Disks.Any(disk => disk.IsHeld && (Vm is null || IsDiskOfVm(disk)));

    public bool HasFreePart => (Vm is not null && Vm.Holder() is null) || Present.Any(disk => !disk.IsHeld && IsCurrent(disk));

    /// <summary>Another cluster has taken over a repository to which this one has uploaded its own content.</summary>
    public bool IsSuperseded => Present.Any(
        disk => disk.Volume!.HasOwnContent() && disk.Volume!.Promotion().IsSupersededBy(Notes(disk.Volume!.Repository())));

    public Disk DiskOf(StoredBackup member) => Disks.First(disk => disk.Name == BackupSet.DiskOf(member));

    public bool IsDiskOfVm(Disk disk) => Vm?.Value.HeldVolumes().Contains(disk.Name, StringComparer.Ordinal) == true;

    public bool IsCurrent(Disk disk) => !IsVm || IsDiskOfVm(disk) || Sets[0].Members.Any(member => DiskOf(member) == disk);
}

/// <param name="Name">See <see cref="BackupSet.DiskOf"/>.</param>
/// <param name="Key">Where its volume is, or will be.</param>
/// <param name="Snapshots">All of the volume that are not being deleted.</param>
internal sealed record Disk(
    string Name, ObjectKey Key, Resource<ReplicatedVolume>? Volume, IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> Snapshots)
{
    private const string Infix = ".standby-";

    public bool IsHeld => Volume?.Holder() is not null;

    /// <summary>
    /// The round that the standby has begun last. Null before the first, because a guest may have written since an earlier one.
    /// </summary>
    public VolumeFill? Round =>
        Volume is { } volume && !volume.HasOwnContent() && volume.Round() > 0 ? volume.Value.Status!.RecordFill : null;

    /// <summary>The reference of the backup whose content it has now, or null.</summary>
    public string? Content => Round is { State: FillState.Complete } round ? round.Backup : null;

    /// <summary>The snapshots that the standby has taken for itself. Their names end with their round.</summary>
    public IEnumerable<Resource<ReplicatedVolumeSnapshot>> Own =>
        Snapshots.Where(
            snapshot => snapshot.Holder() is not null && snapshot.Key.Name.StartsWith(Key.Name + Infix, StringComparison.Ordinal));

    /// <summary>
    /// The taken snapshots that have the content of a backup, the newest first. Those from before a demotion do not count.
    /// </summary>
    public IEnumerable<(Resource<ReplicatedVolumeSnapshot> Snapshot, StoredBackup Backup)> States =>
        from snapshot in Own
        where IsHeld && snapshot.RecordedId() is not null && snapshot.Key.Name.StartsWith(Stem, StringComparison.Ordinal)
        let backup = StandbyMarks.StateOf(snapshot)
        where backup is not null
        orderby snapshot.Key.Name.Length descending, snapshot.Key.Name descending
        select (snapshot, backup);

    public string StateName => $"{Stem}{Volume!.Round()}";

    /// <summary>A round needs a snapshot to start from, even if the content is unknown or empty.</summary>
    public string StartName => $"{Stem}start-{Volume!.Round()}";

    /// <summary>The snapshot of a demoted volume's own content. Only a user deletes it.</summary>
    public string SavedName => $"{Key.Name}.before-standby-{Period}";

    private string Stem => $"{Key.Name}{Infix}{Period}-";

    /// <summary>Differs for each volume of this name, and for each of its demotions.</summary>
    private string Period => VolumeFill.IdOf(Volume!.Value.DataUid, $"{Volume.Promotion()}", $"{Volume.DemotionRound()}")[..6];

    public Resource<ReplicatedVolumeSnapshot>? Find(string name) => Snapshots.FirstOrDefault(snapshot => snapshot.Key.Name == name);

    public Resource<ReplicatedVolumeSnapshot>? StateWith(string reference) =>
        States.FirstOrDefault(state => state.Backup.Reference == reference).Snapshot;
}

/// <param name="Reason">One of <see cref="StandbyReason"/>, or a reason of colo-backup.</param>
internal sealed record Finding(string Reason, string Message);
