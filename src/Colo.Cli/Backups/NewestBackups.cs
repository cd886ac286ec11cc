using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Chooses what an import takes by default.</summary>
internal static class NewestBackups
{
    /// <summary>
    /// One backup for each repository, because a claim that was created again is another volume, and may be empty. A group counts only if
    /// all of its backups are complete. Otherwise a database would get its log from another time than its data.
    /// </summary>
    /// <param name="backups">Oldest first.</param>
    public static CatalogEntry[] Of(IReadOnlyList<CatalogEntry> backups, Action<string> warn)
    {
        ILookup<(string?, DateTimeOffset), CatalogEntry> groups = backups.ToLookup(backup => (backup.Group, backup.Time));
        CatalogEntry[] chosen =
        [
            .. backups.GroupBy(b => b.Reference[..b.Reference.LastIndexOf('/')], StringComparer.Ordinal).Select(NewestOf)
                .SelectMany(backup => backup.Group is null ? [backup] : groups[(backup.Group, backup.Time)]).Distinct(),
        ];
        foreach (IGrouping<string?, CatalogEntry> same in chosen.GroupBy(backup => backup.Claim, StringComparer.Ordinal))
        {
            if (same.Key is { } claim && same.Count() > 1)
            {
                warn($"the claim {claim} gets {same.Count()} snapshots, of several volumes or groups. Check their times before a restore");
            }
        }

        return chosen;

        CatalogEntry NewestOf(IEnumerable<CatalogEntry> ofVolume)
        {
            CatalogEntry newest = ofVolume.Last();
            CatalogEntry? whole = ofVolume.LastOrDefault(IsWhole);
            if (whole != newest)
            {
                string choice = whole is null ? "No older one is complete" : $"{whole.ShortId()} is imported instead";
                string subject = newest.Unreadable is null ? "the group of the backup" : "the backup";
                warn($"{subject} {newest.ShortId()} of {newest.Claim ?? newest.Volume} is incomplete. {choice}");
            }

            return whole ?? newest;
        }

        bool IsWhole(CatalogEntry backup) => backup.Unreadable is null
            && !(groups[(backup.Group, backup.Time)].Count(member => member.Unreadable is null) < backup.GroupSize);
    }
}
