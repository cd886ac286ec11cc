using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Lets a third copy decide between the primary's disk and the peer that a verify compares. Callers lock the range.</summary>
internal sealed class Vote(PrimaryContext context, ReadRepair repair, PeerReplica[] peers)
{
    private const int BlockBytes = SavedBlock.BlockBytes;

    private readonly SortedDictionary<string, long> outvotedBytes = new(StringComparer.Ordinal);

    public string? Summary => outvotedBytes.Count == 0 ? null : "two equal copies outvoted "
        + string.Join(" and ", outvotedBytes.Select(loser => $"{new ByteQuantity(loser.Value).ToDisplayString()} on {loser.Key}"));

    /// <summary>
    /// Swaps the blocks in which the peer has the majority, so that the first buffer has the versions that stay. Returns their offsets.
    /// The caller must still save the losers. The third copy may have been made from a disk that was wrong already.
    /// </summary>
    public async Task<List<int>> DecideAsync(PeerReplica compared, BlockRange range, byte[] own, byte[] remote, CancellationToken token)
    {
        List<int> swapped = [];
        foreach (int at in peers.Length > 1 ? SavedBlock.Differences(own, remote).ToArray() : [])
        {
            (byte[] ours, byte[] theirs) = (own[at..(at + BlockBytes)], remote[at..(at + BlockBytes)]);
            byte[] third = (await ReadThirdAsync(compared, new(range.Offset + at, BlockBytes), token))?.Content ?? [];
            string? loser = third.SequenceEqual(ours) ? compared.Link.PeerNode : third.SequenceEqual(theirs) ? context.Options.Node : null;
            if (loser is not null)
            {
                outvotedBytes[loser] = outvotedBytes.GetValueOrDefault(loser) + BlockBytes;
            }

            if (third.SequenceEqual(theirs))
            {
                theirs.CopyTo(own, at);
                ours.CopyTo(remote, at);
                swapped.Add(at);
            }
        }

        return swapped;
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
