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
    public static async Task RevertAsync(ServedPrimary primary, FillTarget target, string id, CancellationToken token)
    {
        try
        {
            LayeredDisk disk = primary.Snapshots ?? throw FillException.Waiting("The primary has no snapshots.");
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

    private static async Task<IBlockDevice> OpenAsync(SnapshotLocation location, PeerClients clients, CancellationToken token)
    {
        try
        {
            return await location.OpenAsync(changesSince: null, clients.OptionsFor, token);
        }
        catch (IOException e)
        {
            throw FillException.Waiting($"The restore is retried, because {e.Message}", e);
        }
    }
}
