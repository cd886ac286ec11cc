using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Gives all copies the chosen version of each saved block, and then deletes the saved blocks. It replaces only the rejected version, so
/// it undoes no later write, and can be repeated after an interruption.
/// </summary>
/// <param name="peers">Empty for an only copy.</param>
internal sealed class ChoiceRun(
    string id, PeerReplica[] peers, PrimaryContext context, OwnDisk disk, ReadRepair repair, CancellationToken stopped)
    : VerifyJob(id, context, disk.Device.LengthBytes, stopped)
{
    private readonly BlockChoice choice = VerifyId.ChoiceOf(id)!.Value;

    /// <summary>Throws if the disk must not be changed now.</summary>
    public required Action RequireUnused { private get; init; }

    protected override async Task<(VerifyState State, string? Message)> WorkAsync()
    {
        SavedBlocks saved = Context.Options.SavedBlocks;
        await using Opened remotes = await Opened.OnEachAsync(peers, peer => OpenAsync(peer, SavedBlockDevice.Id));

        // A secondary has more if it was the primary while this copy had an agent of version 0.1.
        List<SavedBlock>[] theirs = await Task.WhenAll(remotes.Devices.Values.Select(SavedBlockDevice.ReadFromAsync)).WaitAsync(Stopped);
        SavedBlock[] blocks =
            [.. (await saved.ReadAllAsync()).UnionBy(theirs.SelectMany(each => each), block => block.Key, StringComparer.Ordinal)];
        if (blocks.Length == 0)
        {
            return (VerifyState.Completed, "no blocks are saved, so nothing was changed");
        }

        if (Context.Options.Disk is LayeredDisk layers)
        {
            SnapshotIdentity[] snapshots = [.. layers.List().Where(r => r.Stage == SnapshotStage.Complete).Select(r => r.Snapshot)];
            SnapshotChoice ofSnapshots = new(snapshots, blocks, choice);
            await ofSnapshots.ApplyAsync(snapshot => layers.OpenCheckAsync(snapshot, () => !Stopped.IsCancellationRequested), Stopped);
            foreach (PeerReplica peer in peers)
            {
                await ofSnapshots.ApplyAsync(snapshot => OpenAsync(peer, snapshot), Stopped);
            }
        }

        int rewritten = choice == BlockChoice.Other ? await RestoreAllAsync(blocks.Where(block => block.SnapshotId is null)) : 0;

        // The secondaries come first, because the primary's blocks let the user repeat this.
        foreach (IBlockDevice remote in remotes.Devices.Values)
        {
            (await SavedBlockDevice.ClearAsync(remote).WaitAsync(Stopped)).Require("the deletion of the secondary's saved blocks");
        }

        (await saved.ClearAsync()).Require("the deletion of the saved blocks");
        CheckedBytes = disk.Device.LengthBytes;
        string kept = $"kept the {(choice == BlockChoice.Primary ? "primary's" : "other")} version of {Size(blocks.Length - rewritten)}";
        return (VerifyState.Completed, rewritten == 0 ? kept : $"{kept}. {Size(rewritten)} were written since, and stay as they are");
    }

    private static string Size(long blocks) => new ByteQuantity(blocks * SavedBlock.BlockBytes).ToDisplayString();

    private async Task<IBlockDevice?> OpenAsync(PeerReplica peer, string checkId) =>
        await peer.Link.OpenSnapshotCheckAsync(checkId, Stopped);

    /// <summary>Returns the number of blocks that the guest has written since.</summary>
    private async Task<int> RestoreAllAsync(IEnumerable<SavedBlock> blocks)
    {
        await using Opened repairs = await Opened.OnEachAsync(peers, peer => peer.Link.OpenRepairsAsync(Stopped).AsTask());

        // No map names these writes. After a crash between the disks, only a verify finds the difference.
        await (peers is [] ? default : disk.Lineage.NoteRepairAsync(true));
        int rewritten = 0;
        foreach (SavedBlock block in blocks)
        {
            rewritten += await TryRestoreAsync(block, repairs) ? 0 : 1;
        }

        (await disk.Watched.WaitAsync(disk.Device.FlushAsync())).Require("a flush of the primary disk");
        await (peers is [] ? default : disk.Lineage.NoteRepairAsync(false));
        return rewritten;
    }

    private async Task<bool> TryRestoreAsync(SavedBlock block, Opened repairs)
    {
        byte[] present = new byte[SavedBlock.BlockBytes];
        using OwnDisk.Locked locked = await disk.LockAsync(block.Range);
        Stopped.ThrowIfCancellationRequested();
        RequireUnused();
        Context.Tasks.Assert(
            disk.Lineage.Record.HasPendingRepair || peers.All(peer => peer.IsGone), "a choice is stored before it changes a disk");
        (await disk.Watched.WaitAsync(disk.Device.ReadAsync(block.Range.Offset, present))).Require($"a read of {block.Range}");
        if (block.Is(BlockChoice.Primary, present))
        {
            (await disk.Watched.WaitAsync(disk.Device.WriteAsync(block.Range.Offset, block.Content(BlockChoice.Other))))
                .Require($"a write of {block.Range}");
        }
        else if (!block.Is(BlockChoice.Other, present))
        {
            return false;
        }

        foreach (PeerReplica peer in peers)
        {
            await repair.RepairSecondaryAsync(peer, repairs.Devices.GetValueOrDefault(peer, peer.Link), block.Range);
        }

        return true;
    }

    /// <summary>A second connection to each peer that offers it.</summary>
    private sealed class Opened : IAsyncDisposable
    {
        public Dictionary<PeerReplica, IBlockDevice> Devices { get; } = [];

        public static async Task<Opened> OnEachAsync(PeerReplica[] peers, Func<PeerReplica, Task<IBlockDevice?>> open)
        {
            Opened opened = new();
            try
            {
                foreach (PeerReplica peer in peers)
                {
                    if (await open(peer) is { } device)
                    {
                        opened.Devices[peer] = device;
                    }
                }

                return opened;
            }
            catch
            {
                await opened.DisposeAsync();
                throw;
            }
        }

        public async ValueTask DisposeAsync()
        {
            foreach (IBlockDevice device in Devices.Values)
            {
                await device.DisposeAsync();
            }
        }
    }
}
