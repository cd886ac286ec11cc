using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Lets a third copy decide between the primary's disk and the peer that a verify compares. Callers lock the range.</summary>
internal sealed class Vote(PrimaryContext context, ReadRepair repair, PeerReplica[] peers)
{
    private const int BlockBytes = SavedBlock.BlockBytes;

    private readonly SortedDictionary<string, long> outvotedBytes = new(StringComparer.Ordinal);

    /// <summary>A verify has made two copies equal there, so their agreement proves nothing.</summary>
    private HashSet<long>? undecided;

    public string? Summary => outvotedBytes.Count == 0 ? null : "two equal copies outvoted "
        + string.Join(" and ", outvotedBytes.Select(loser => $"{new ByteQuantity(loser.Value).ToDisplayString()} on {loser.Key}"));

    /// <summary>
    /// Gives both buffers the version of the majority, if a block has one. It repairs the primary's disk, and the caller the peer's.
    /// </summary>
    public async Task DecideAsync(PeerReplica compared, BlockRange range, byte[] own, byte[] remote, CancellationToken token)
    {
        if (peers.Length == 1)
        {
            return;
        }

        undecided ??= [.. (await context.Options.SavedBlocks.ReadAllAsync()).Where(b => b.SnapshotId is null).Select(b => b.Range.Offset)];
        foreach (int at in SavedBlock.Differences(own, remote).ToArray())
        {
            (Memory<byte> ours, Memory<byte> theirs) = (own.AsMemory(at, BlockBytes), remote.AsMemory(at, BlockBytes));
            BlockRange block = new(range.Offset + at, BlockBytes);
            byte[] third = undecided.Contains(block.Offset) ? [] : (await ReadThirdAsync(compared, block, token))?.Content ?? [];
            bool isOursRight = ours.Span.SequenceEqual(third);
            if (isOursRight || (theirs.Span.SequenceEqual(third) && await repair.WriteBackAsync(compared, block.Offset, theirs)))
            {
                third.CopyTo(isOursRight ? theirs : ours);
                string loser = isOursRight ? compared.Link.PeerNode : context.Options.Node;
                outvotedBytes[loser] = outvotedBytes.GetValueOrDefault(loser) + BlockBytes;
            }
            else
            {
                undecided.Add(block.Offset);
            }
        }
    }

    /// <summary>For a block that neither of the two can read. True if the primary's disk has it again.</summary>
    public async Task<bool> TryRestoreAsync(PeerReplica compared, BlockRange block, CancellationToken token) =>
        await ReadThirdAsync(compared, block, token) is var (source, content) && await repair.WriteBackAsync(source, block.Offset, content);

    private async Task<(PeerReplica Source, byte[] Content)?> ReadThirdAsync(
        PeerReplica compared, BlockRange block, CancellationToken token)
    {
        // Not pooled, because a read that timed out may still write to it.
        byte[] content = new byte[block.Length];
        try
        {
            return await ReadRepair.ReadFromAnyAsync(peers.Except([compared]), block.Offset, content)
                .WaitAsync(context.Options.PeerTimeout, context.Time, token) is { } source
                ? (source, content)
                : null;
        }
        catch (TimeoutException)
        {
            return null;
        }
    }
}
