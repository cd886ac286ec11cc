using Colo.Contracts;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;

namespace Colo.Operator.Standbys;

/// <summary>Divides the selected backups into units. Pure functions.</summary>
internal static class Units
{
    /// <param name="sets">Those of the target, and those that this cluster holds or is applying.</param>
    /// <returns>The newest unit first.</returns>
    public static List<Unit> Of(StandbySpec spec, IEnumerable<BackupSet> sets)
    {
        BackupSet[] all = [.. sets.Where(set => set.Members.All(member => BackupOwners.RefusalOf(member) is null))];
        Dictionary<WorkloadKey, List<BackupSet>> byWorkload = all.SelectMany(set => set.Workloads, (set, key) => (set, key))
            .GroupBy(pair => pair.key, pair => pair.set).ToDictionary(same => same.Key, NewestFirst);
        HashSet<WorkloadKey> open = [.. byWorkload.Where(one => IsSelected(spec, one.Key, one.Value[0])).Select(one => one.Key)];

        // A single backup of a claim must not tear it from its group. A group ends when each member has a newer backup.
        List<Unit> units = [];
        foreach (BackupSet newest in byWorkload.Values.Select(own => own.Find(Binds) ?? own[0]).OrderByDescending(set => set.Order))
        {
            if (newest.Only(open.Contains) is { Workloads: var keys })
            {
                open.ExceptWith(keys);
                IEnumerable<BackupSet> whole = byWorkload[keys[0]].Where(set => keys.All(set.Workloads.Contains));
                units.Add(new(keys, [.. whole.Select(set => set.Only(keys.Contains)!).DistinctBy(set => set.Id, StringComparer.Ordinal)])
                {
                    AwaitsGroup = keys.Any(key => byWorkload[key][0].IsNewerThan(newest)),
                });
            }
        }

        return units;

        bool Binds(BackupSet set) => set.IsGroup && set.Workloads.Any(key => !byWorkload[key][0].IsNewerThan(set));
    }

    /// <summary>Sets of different repositories are compared by time, so the order is not transitive. This needs no such order.</summary>
    public static List<BackupSet> NewestFirst(IEnumerable<BackupSet> sets)
    {
        List<BackupSet> sorted = [];
        foreach (BackupSet set in sets.OrderBy(set => set.Order))
        {
            sorted.Insert(sorted.FindIndex(set.IsNewerThan) is >= 0 and int place ? place : sorted.Count, set);
        }

        return sorted;
    }

    private static bool IsSelected(StandbySpec spec, WorkloadKey key, BackupSet newest)
    {
        BackupTags tags = newest.Members.First(member => WorkloadKey.Of(member) == key).Tags;
        SnapshotOrigin labelled = new(null, null, null, null, key.Kind == WorkloadKind.Vm ? tags.VmLabels : tags.ClaimLabels);
        return (spec.Namespaces.Count == 0 || spec.Namespaces.Contains(key.Namespace, StringComparer.Ordinal))
            && !spec.Exclude.Contains($"{key}", StringComparer.Ordinal)
            && LabelSelectors.Selects(spec.Selector, labelled.ParseLabels().ToDictionary(StringComparer.Ordinal));
    }
}
