using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>Applies a user's choice to the snapshots of one copy.</summary>
/// <param name="snapshots">Oldest first.</param>
internal sealed class SnapshotChoice(SnapshotIdentity[] snapshots, SavedBlock[] blocks, BlockChoice choice)
{
    private sealed record Opened(IBlockDevice Device, long SizeBytes);

    private BlockChoice Rejected => choice == BlockChoice.Primary ? BlockChoice.Other : BlockChoice.Primary;

    /// <param name="open">Returns a device with the <see cref="SnapshotCheckLayout"/>, or null if the copy lacks that snapshot.</param>
    public async Task ApplyAsync(Func<string, Task<IBlockDevice?>> open, CancellationToken token)
    {
        Opened? older = null;
        try
        {
            foreach (SnapshotIdentity snapshot in snapshots)
            {
                if (await open(snapshot.Id) is { } device)
                {
                    (Opened? former, older) = (older, new(device, snapshot.SizeBytes));
                    await using IBlockDevice? closed = former?.Device;
                    await ApplyAsync(snapshot, device, former, token);
                }
            }
        }
        finally
        {
            await (older?.Device.DisposeAsync() ?? ValueTask.CompletedTask);
        }
    }

    private async Task ApplyAsync(SnapshotIdentity snapshot, IBlockDevice device, Opened? older, CancellationToken token)
    {
        foreach (IGrouping<BlockRange, SavedBlock> grain in blocks.Where(block => Concerns(block, snapshot))
            .GroupBy(block => block.Range.ExpandTo(GrainBytes, snapshot.SizeBytes)))
        {
            byte[] content = await SnapshotComparison.ReadAsync(device, grain.Key, token);
            bool isChanged = false;
            foreach (SavedBlock block in grain)
            {
                Memory<byte> present = content.AsMemory((int)(block.Range.Offset - grain.Key.Offset), SavedBlock.BlockBytes);
                if (block.Is(Rejected, present.Span))
                {
                    block.Content(choice).CopyTo(present);
                    isChanged = true;
                }
            }

            if (isChanged)
            {
                await PreserveAsync(older, grain.Key.Offset, token);
                await SnapshotComparison.WriteAsync(device, grain.Key, content, token);
            }
        }
    }

    /// <summary>
    /// A verify saves a block for each snapshot in which it differs. Equal content in an older snapshot proves nothing: a block that damage
    /// has zeroed may really have been empty then.
    /// </summary>
    private bool Concerns(SavedBlock block, SnapshotIdentity snapshot) =>
        block.Range.End <= snapshot.SizeBytes && (block.SnapshotId is { } id ? id == snapshot.Id
            : choice == BlockChoice.Other && snapshot.TimeUnixMilliseconds > block.NewestSnapshotTime);

    /// <summary>The next older snapshot may read this grain from the layer that is about to change.</summary>
    private static async Task PreserveAsync(Opened? older, long offsetBytes, CancellationToken token)
    {
        if (older is not null && offsetBytes < older.SizeBytes)
        {
            BlockRange grain = new BlockRange(offsetBytes, 1).ExpandTo(GrainBytes, older.SizeBytes);
            await SnapshotComparison.WriteAsync(older.Device, grain, await SnapshotComparison.ReadAsync(older.Device, grain, token), token);
        }
    }
}
