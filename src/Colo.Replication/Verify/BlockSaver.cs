using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Saves the differences that one verify finds, on both copies.</summary>
internal sealed class BlockSaver(PrimaryContext context, OwnDisk disk, PeerReplica secondary) : IAsyncDisposable
{
    private IBlockDevice? remote;
    private bool isOpen;
    private string obstacle = "";

    /// <summary>Blocks that could not be saved, and therefore still differ.</summary>
    public long UnsavedBytes { get; private set; }

    public string? Failure => UnsavedBytes == 0 ? null
        : $"{new ByteQuantity(UnsavedBytes).ToDisplayString()} differ and were left as they are, because {obstacle}";

    /// <summary>Hold no lock.</summary>
    public async Task OpenAsync()
    {
        remote ??= isOpen ? null : await secondary.Link.OpenSnapshotCheckAsync(SavedBlockDevice.Id, secondary.Stopped);
        isOpen = true;
    }

    /// <summary>At the limit, it counts the bytes as unsaved. The caller then need not read them.</summary>
    public bool SkipsAtLimit(long bytes) => context.Options.SavedBlocks.IsFull && !Note(BlockStatus.NoSpace, "", bytes);

    /// <summary>True if the blocks are durable. An agent of version 0.1 cannot keep them.</summary>
    public async Task<bool> TrySaveAsync(IReadOnlyList<SavedBlock> blocks)
    {
        long bytes = (long)blocks.Count * SavedBlock.BlockBytes;
        return Note(await disk.Watched.WaitAsync(context.Options.SavedBlocks.AddAsync(blocks)), context.Options.Node, bytes)
            && (remote is null || Note(await SendAsync(remote, blocks), secondary.Link.PeerNode, bytes));
    }

    /// <summary>It can be opened again. An idle connection could break unnoticed.</summary>
    public async ValueTask DisposeAsync()
    {
        IBlockDevice? idle = remote;
        (remote, isOpen) = (null, false);
        await (idle?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    private async Task<BlockStatus> SendAsync(IBlockDevice peer, IReadOnlyList<SavedBlock> blocks)
    {
        try
        {
            return await SavedBlockDevice.AddToAsync(peer, blocks).WaitAsync(context.Options.PeerTimeout, context.Time, secondary.Stopped);
        }
        catch (TimeoutException)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"{secondary.Link.PeerNode} has not saved a differing block in time");
        }
    }

    private bool Note(BlockStatus status, string node, long bytes)
    {
        if (status != BlockStatus.Ok)
        {
            UnsavedBytes += bytes;
            obstacle = status == BlockStatus.NoSpace
                ? $"at most {SavedBlocks.MaxBlocks} blocks can be saved. Choose with --keep and verify again, or resync the wrong copy"
                : $"{node} could not save them. Check the free space and the disk of its pool, and verify again";
        }

        return status == BlockStatus.Ok;
    }
}
