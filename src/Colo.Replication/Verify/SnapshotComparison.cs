using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;
using static Colo.Replication.SnapshotCheckLayout;

namespace Colo.Replication;

/// <summary>
/// The second part of a verify. It compares each snapshot in the grains that its layer has on either copy. Its other grains are those of
/// the next newer snapshot or of the disk, which were compared before.
/// </summary>
/// <param name="disk">The primary's.</param>
/// <param name="secondary">Without it, or if it lacks a snapshot, only the primary's layer is read.</param>
internal sealed class SnapshotComparison(LayeredDisk disk, SnapshotComparison.Peer? secondary, ResyncThrottle throttle, TimeProvider time)
{
    private const int BitmapPieceBytes = 64 << 10;

    /// <summary>An older snapshot may share such a grain, so it is compared there too.</summary>
    private readonly HashSet<long> differentGrains = [];
    private readonly RangeList ofFirstFault = new();
    private long differentBytes;
    private long repairedOnPrimaryBytes;
    private long repairedOnSecondaryBytes;
    private long unrepairedBytes;
    private (string Id, string Text)? firstFault;

    public sealed record Peer(IReplicationLink Link, BlockSaver Saver);

    private sealed record Pair(string Id, SnapshotCheckLayout Layout, IBlockDevice Own, IBlockDevice? Remote);

    /// <summary>Null if nothing was repaired.</summary>
    public string? Repairs => repairedOnPrimaryBytes + repairedOnSecondaryBytes == 0 ? null
        : $"damaged snapshots were repaired from the other copy: {Size(repairedOnPrimaryBytes)} on the primary, "
            + $"{Size(repairedOnSecondaryBytes)} on the secondary";

    /// <summary>Null if the snapshots are equal.</summary>
    public string? Differences => differentBytes == 0 ? null : $"{Size(differentBytes)} of snapshots differ, and both versions are saved";

    /// <summary>Null if no damage remains.</summary>
    public string? Failure => firstFault is not { } first ? null
        : $"{Size(unrepairedBytes)} of snapshots cannot be repaired. The snapshot {first.Id} {first.Text} in {ofFirstFault}. "
            + "Older snapshots may share these blocks. Take a new snapshot, and delete the affected ones";

    public async Task RunAsync(CancellationToken token)
    {
        foreach (SnapshotIdentity snapshot in disk.List().Select(report => report.Snapshot).Reverse())
        {
            if (await disk.OpenCheckAsync(snapshot.Id, () => !token.IsCancellationRequested) is not { } own)
            {
                continue;
            }

            await using IBlockDevice? remote = secondary is null ? null : await secondary.Link.OpenSnapshotCheckAsync(snapshot.Id, token);
            try
            {
                await CompareAsync(new(snapshot.Id, new(snapshot.SizeBytes), own, remote), token);
            }
            catch (BlockIoException e) when (e.Status == Removed)
            {
                // A schedule may delete a snapshot at any time.
            }
        }
    }

    private async Task CompareAsync(Pair pair, CancellationToken token)
    {
        DirtyBitmap held = await ReadBitmapsAsync(pair, token);
        foreach (long offset in differentGrains.Where(offset => offset < held.LengthBytes))
        {
            held.Set(new(offset, 1));
        }

        for (long at = 0; held.TryFindSet(at, out BlockRange run, RunBytes); at = run.End)
        {
            long began = time.GetTimestamp();
            BlockRange checksums = pair.Layout.ChecksumsOf(run);
            byte[][] both = await Task.WhenAll(ReadAsync(pair.Own, checksums, token), ReadAsync(pair.Remote, checksums, token));
            await RepairAsync(pair, run, both[0], both[1], token);
            await throttle.PauseAsync(run.Length, time.GetElapsedTime(began), token);
            token.ThrowIfCancellationRequested();
        }
    }

    private static async Task<DirtyBitmap> ReadBitmapsAsync(Pair pair, CancellationToken token)
    {
        DirtyBitmap held = new(pair.Layout.ContentBytes, GrainBytes);
        for (long at = 0; at < held.StoredBytes; at += BitmapPieceBytes)
        {
            BlockRange piece = new(pair.Layout.BitmapAt + at, Math.Min(BitmapPieceBytes, held.StoredBytes - at));
            held.UnionWith(at, await ReadAsync(pair.Own, piece, token));
            held.UnionWith(at, await ReadAsync(pair.Remote, piece, token));
        }

        return held;
    }

    private async Task RepairAsync(Pair pair, BlockRange run, byte[] ownChecksums, byte[] remoteChecksums, CancellationToken token)
    {
        for (int i = 0; i < ownChecksums.Length / ChecksumBytes; i++)
        {
            BlockRange grain = new BlockRange(run.Offset + (i * GrainBytes), 1).ExpandTo(GrainBytes, run.End);
            ReadOnlySpan<byte> own = ownChecksums.AsSpan(i * ChecksumBytes, ChecksumBytes);
            ReadOnlySpan<byte> remote = remoteChecksums.AsSpan(i * ChecksumBytes, ChecksumBytes);
            switch (IsOwnReadable: !own.IsAllZero(), IsRemoteReadable: !remote.IsAllZero())
            {
                case (true, _) when pair.Remote is null || own.SequenceEqual(remote):
                    break;
                case (false, true):
                    repairedOnPrimaryBytes += await CopyAsync(pair.Remote!, pair.Own, grain, token);
                    break;

                case (true, false):
                    repairedOnSecondaryBytes += await CopyAsync(pair.Own, pair.Remote!, grain, token);
                    break;
                case (true, true):
                    await SaveAsync(pair, grain, token);
                    break;
                default:
                    NoteFault(pair, grain, pair.Remote is null ? "is damaged on the primary" : "is damaged on both copies");
                    break;
            }
        }
    }

    private void NoteFault(Pair pair, BlockRange grain, string fault)
    {
        unrepairedBytes += grain.Length;
        firstFault ??= (pair.Id, fault);
        if (firstFault.Value.Id == pair.Id)
        {
            ofFirstFault.Add(grain);
        }
    }

    /// <summary>Either copy may be right, so neither changes. The saved blocks outlast a move or a rebuild of the right one.</summary>
    private async Task SaveAsync(Pair pair, BlockRange grain, CancellationToken token)
    {
        BlockSaver saver = secondary!.Saver;
        if (saver.SkipsAtLimit(grain.Length))
        {
            return;
        }

        byte[][] both = await Task.WhenAll(ReadAsync(pair.Own, grain, token), ReadAsync(pair.Remote, grain, token));
        SavedBlock[] blocks = [.. SavedBlock.Differences(both[0], both[1])
            .Select(at => SavedBlock.OfSnapshot(grain.Offset + at, pair.Id, both[0].AsSpan(at), both[1].AsSpan(at)))];
        await saver.OpenAsync();
        differentBytes += await saver.TrySaveAsync(blocks) ? blocks.Length * SavedBlock.BlockBytes : 0;
        differentGrains.Add(grain.Offset);
    }

    private static async Task<long> CopyAsync(IBlockDevice source, IBlockDevice target, BlockRange grain, CancellationToken token)
    {
        await WriteAsync(target, grain, await ReadAsync(source, grain, token), token);
        return grain.Length;
    }

    public static async Task WriteAsync(IBlockDevice target, BlockRange grain, byte[] content, CancellationToken token)
    {
        if (await target.WriteAsync(grain.Offset, content).AsTask().WaitAsync(token) is not BlockStatus.Ok and var status)
        {
            throw new BlockIoException(status, "the repair of a snapshot", grain);
        }
    }

    /// <summary>Returns zeroes without a device. The buffer is not pooled, because a cancelled read may still write to it.</summary>
    public static async Task<byte[]> ReadAsync(IBlockDevice? device, BlockRange range, CancellationToken token)
    {
        byte[] bytes = new byte[range.Length];
        BlockStatus status = device is null ? BlockStatus.Ok : await device.ReadAsync(range.Offset, bytes).AsTask().WaitAsync(token);
        return status == BlockStatus.Ok ? bytes : throw new BlockIoException(status, "a read of a snapshot", range);
    }

    private static string Size(long bytes) => new ByteQuantity(bytes).ToDisplayString();
}
