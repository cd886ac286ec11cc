namespace Colo.Agent.Volumes;

/// <summary>Converts the lineage.state and lineage.map of any release.</summary>
internal static class LineageMigration
{
    /// <summary>The JSON reader sets a missing field to null, not to its initial value. An invalid record stays invalid.</summary>
    public static StoredLineage ToCurrent(StoredLineage stored) => stored with
    {
        // Version 1 had lists of extents, and no bitmaps.
        Version = stored.Version == 1 ? StoredLineage.CurrentVersion : stored.Version,
        Copies = stored.Copies ?? [],
        BeforeResync = stored.BeforeResync ?? [],
        LostLife = stored.LostLife ?? "",

        // The closest equivalent is a bitmap without an attached secondary.
        ServedAlone = stored.ServedAlone ?? (!stored.Attached && stored.Base != Guid.Empty),
    };

    /// <summary>
    /// A release whose slots have no stamp marks blocks without updating the regions. Every primary writes a slot before it serves, so the
    /// newest one reveals such a release.
    /// </summary>
    /// <returns>True if the regions must be synced before the next slot is written, whose stamp makes them valid again.</returns>
    public static bool ConvertRegions(MapRegions regions, ActivitySlot? newest)
    {
        if (newest is not { HasStamp: false })
        {
            return false;
        }

        regions.UseAll();
        return true;
    }
}
