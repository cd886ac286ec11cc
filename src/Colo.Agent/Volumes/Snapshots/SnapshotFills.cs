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

    /// <summary>Writes the grains that have changed since a snapshot of the volume itself. A second attempt finds the rest.</summary>
    public static Task RevertAsync(ServedPrimary primary, FillTarget target, string id, CancellationToken token) =>
        WithSnapshotAsync(primary, id, async disk =>
        {
            await using IBlockDevice source = await disk.OpenSnapshotAsync(id);
            await target.OverwriteAsync(source, await disk.ChangesAsync(id, otherId: null), token);
        });

    /// <summary>Reads the same grains from a backup instead, and also those in which the backup differs from the snapshot.</summary>
    public static Task ApplyAsync(
        ServedPrimary primary, FillTarget target, string id, SnapshotLocation backup, PeerClients clients, CancellationToken token) =>
        WithSnapshotAsync(primary, id, async disk =>
        {
            DirtyBitmap ranges = await disk.ChangesAsync(id, otherId: null);
            await using (IBlockDevice differences = await OpenAsync(backup, clients, token, changesSince: id))
            {
                target.RequireFits(differences.LengthBytes);
                await AddDataAsync(differences, ranges);
            }

            await using IBlockDevice source = await OpenAsync(backup, clients, token);
            await target.ApplyAsync(source, ranges, VolumeFill.IdOf(backup.Id), token);
        });

    public static string Name(this IEnumerable<BlockRange> ranges) =>
        UnreadableBlocks.Name(BlockRange.Join(ranges).Select(range => (range.Offset, range.Length)));

    private static async Task WithSnapshotAsync(ServedPrimary primary, string id, Func<LayeredDisk, Task> copy)
    {
        try
        {
            await copy(primary.Snapshots ?? throw FillException.Waiting("The primary has no snapshots."));
        }
        catch (VolumeFaultException e) when (e.Kind == VolumeFaultKind.NotFound)
        {
            throw FillException.Waiting($"The primary waits for the snapshot {id} from the other copy.", e);
        }
    }

    private static async Task AddDataAsync(IBlockDevice device, DirtyBitmap ranges)
    {
        for (long at = 0; at < device.LengthBytes;)
        {
            List<BlockExtent> extents = [];
            BlockStatus status = await device.GetExtentsAsync(new(at, Math.Min(FillTarget.QueryBytes, device.LengthBytes - at)), extents);
            at = status == BlockStatus.Ok && extents is [.., var last]
                ? last.Range.End
                : throw FillException.Waiting("The list of the backup's differences cannot be read, which is retried.");
            extents.FindAll(extent => !extent.Kind.HasFlag(ExtentKind.Hole)).ForEach(extent => ranges.Set(extent.Range));
        }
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
