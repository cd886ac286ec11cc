using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>The fills whose source is a snapshot.</summary>
internal static class SnapshotFills
{
    /// <summary>Copies a snapshot into a new volume. An attempt uses the latest location, and resumes the same snapshot.</summary>
    public static async Task RestoreAsync(FillTarget target, PeerClients clients, CancellationToken token)
    {
        SnapshotLocation location = target.Access?.Snapshot ?? throw FillException.Waiting("The snapshot has no location.");
        await using IBlockDevice source = await OpenAsync(location, clients, token);
        string server = location.Node.Length > 0 ? location.Node : "its backup";
        await target.CopyAsync(source, VolumeFill.IdOf(location.Id), Unreadable, token);

        FillException Unreadable(long offset) =>
            source is not RedundantDevice { LastUnreadable: [_, ..] lost }
                ? new($"The snapshot cannot be read from {server} at offset {offset}. Check its status. The restore resumes.")
            : location.AllNodesAnswer ? new($"No copy of the snapshot can read {lost.Name()}. {UnreadableBlocks.Remedy}.")
            : FillException.Waiting($"The restore waits for the snapshot's other copy, because {server} cannot read {lost.Name()}.");
    }

    /// <summary>
    /// Writes the grains that have changed since a snapshot of the volume itself. If the fill has the location of a backup, they come from
    /// there, together with those in which the backup differs from the snapshot.
    /// </summary>
    public static async Task RevertAsync(ServedPrimary primary, FillTarget target, string id, PeerClients clients, CancellationToken token)
    {
        try
        {
            LayeredDisk disk = primary.Snapshots ?? throw FillException.Waiting("The primary has no snapshots.");
            if (target.Access?.Snapshot is { } backup)
            {
                await ApplyAsync(backup, target, id, await disk.ChangesAsync(id, otherId: null), clients, token);
                return;
            }

            await using IBlockDevice source = await disk.OpenSnapshotAsync(id);
            await target.OverwriteAsync(source, await disk.ChangesAsync(id, otherId: null), token);
        }
        catch (VolumeFaultException e) when (e.Kind == VolumeFaultKind.NotFound)
        {
            throw FillException.Waiting($"The primary waits for the snapshot {id} from the other copy.", e);
        }
    }

    public static string Name(this IEnumerable<BlockRange> ranges) =>
        UnreadableBlocks.Name(BlockRange.Join(ranges).Select(range => (range.Offset, range.Length)));

    private static async Task ApplyAsync(
        SnapshotLocation backup, FillTarget target, string id, DirtyBitmap ranges, PeerClients clients, CancellationToken token)
    {
        await using (IBlockDevice changes = await OpenAsync(backup, clients, token, changesSince: id))
        {
            target.RequireFits(changes.LengthBytes);
            List<BlockExtent> extents = [];
            for (long at = 0; at < changes.LengthBytes; at = extents[^1].Range.End)
            {
                extents.Clear();
                if (await changes.GetExtentsAsync(new(at, Math.Min(FillTarget.QueryBytes, changes.LengthBytes - at)), extents) != BlockStatus.Ok
                    || extents.Count == 0)
                {
                    throw FillException.Waiting("The list of the backup's differences cannot be read, which is retried.");
                }

                extents.FindAll(extent => !extent.Kind.HasFlag(ExtentKind.Hole)).ForEach(extent => ranges.Set(extent.Range));
            }
        }

        await using IBlockDevice source = await OpenAsync(backup, clients, token);
        await target.ApplyAsync(source, ranges, VolumeFill.IdOf(backup.Id), token);
    }

    private static async Task<IBlockDevice> OpenAsync(
        SnapshotLocation location, PeerClients clients, CancellationToken token, string? changesSince = null)
    {
        try
        {
            return await location.OpenAsync(changesSince, clients.OptionsFor, token);
        }
        catch (IOException e)
        {
            throw FillException.Waiting($"The restore is retried, because {e.Message}", e);
        }
    }
}
