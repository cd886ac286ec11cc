using Colo.Contracts;

namespace Colo.Operator.Standbys;

internal readonly record struct WorkloadKey(string Namespace, WorkloadKind Kind, string Name)
{
    /// <summary>Null for the backup of a plain volume.</summary>
    public static WorkloadKey? Of(StoredBackup backup) => backup.Tags switch
    {
        { Vm: [_, ..] vm } tags => new(tags.Namespace, WorkloadKind.Vm, vm),
        { ClaimName: [_, ..] claim } tags => new(tags.ClaimNamespace, WorkloadKind.Claim, claim),
        _ => null,
    };

    public override string ToString() => StandbyWorkload.IdOf(Namespace, Kind, Name);
}

/// <summary>The backups of one point in time: those of a VM's disks, of a group of claims, or of one claim.</summary>
internal sealed class BackupSet
{
    /// <param name="members">At least one. Their tags get this number as the size of the group, so a stored set is complete too.</param>
    private BackupSet(IEnumerable<StoredBackup> members)
    {
        StoredBackup[] all = [.. members.OrderBy(member => member.Reference, StringComparer.Ordinal)];
        Members = [.. all.Select(member => new StoredBackup(member) { Tags = new(member.Tags) { GroupSize = $"{all.Length}" } })];
        Workloads = [.. all.Select(member => WorkloadKey.Of(member)!.Value).Distinct().OrderBy(key => key.Name, StringComparer.Ordinal)];
        Id = VolumeFill.IdOf([.. all.Select(member => member.Reference)]);
    }

    public IReadOnlyList<StoredBackup> Members { get; }

    public IReadOnlyList<WorkloadKey> Workloads { get; }

    public string Id { get; }

    public bool IsGroup => Members[0].Tags.Group.Length > 0;

    public bool IsHandedOver => Members.All(member => member.Tags.HandedOver.Length > 0);

    public long Term => Members.Max(member => Promotion.Parse(member.Tags.Promotion).Term);

    /// <summary>It rises with each snapshot of a volume, even after a clock was ahead.</summary>
    public long Order => Members[0].Snapshot.TimeUnixMilliseconds;

    /// <summary>A snapshot's time can lie in the future, but that of its upload is a clock's.</summary>
    public DateTimeOffset Time =>
        DateTimeOffset.FromUnixTimeSeconds(Math.Min(Order, Members.Min(member => member.CompletedUnixMilliseconds)) / 1000);

    /// <summary>The complete sets. A backup with gaps does not count.</summary>
    public static IEnumerable<BackupSet> In(IEnumerable<StoredBackup> backups) =>
        from backup in backups
        where backup.Unreadable is null && IsTime(backup.Snapshot.TimeUnixMilliseconds) && IsTime(backup.CompletedUnixMilliseconds)
        let workload = WorkloadKey.Of(backup)
        where workload is not null
        let tags = backup.Tags
        let name = tags.Group.Length > 0 ? tags.Group : backup.Reference
        group backup by (workload.Value.Namespace, tags.Vm, name, backup.Snapshot.TimeUnixMilliseconds) into all
        let members = all.DistinctBy(DiskOf, StringComparer.Ordinal).ToArray()
        where members.All(member => (member.Tags.GroupSize is [_, ..] size ? size : "1") == $"{members.Length}")
        select new BackupSet(members);

    /// <summary>The state of a claim that has left its group.</summary>
    public static BackupSet Alone(StoredBackup backup) => new([backup]);

    /// <summary>Identifies a member across sets. The volume of a claim has another name in each cluster.</summary>
    public static string DiskOf(StoredBackup backup) => backup.Tags.Vm.Length > 0 ? backup.Tags.Volume : backup.Tags.ClaimName;

    /// <returns>Null if it has none of them.</returns>
    public BackupSet? Only(Func<WorkloadKey, bool> isWanted) => Workloads.All(isWanted) ? this
        : Workloads.Any(isWanted) ? new(Members.Where(member => isWanted(WorkloadKey.Of(member)!.Value)))
        : null;

    /// <summary>The clocks of two sites may differ, so within a repository the term decides first.</summary>
    public bool IsNewerThan(BackupSet? other) => other is null
        || (Term != other.Term && Repositories().Intersect(other.Repositories(), StringComparer.Ordinal).Any()
            ? Term > other.Term
            : Order > other.Order);

    public IEnumerable<string> Repositories() => Members.Select(member => StoredBackup.RepositoryIn(member.Reference));

    private static bool IsTime(long unixMilliseconds) =>
        unixMilliseconds > 0 && unixMilliseconds < DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
}
