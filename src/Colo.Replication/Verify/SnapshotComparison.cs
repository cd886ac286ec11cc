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
/// <param name="openRemote">Opens the snapshot with this ID on the secondary. If it returns null, only the primary's layer is read.</param>
internal sealed class SnapshotComparison(
    LayeredDisk disk, Func<string, CancellationToken, ValueTask<IBlockDevice?>> openRemote, ResyncThrottle throttle, TimeProvider time)
{
    private const int BitmapPieceBytes = 64 << 10;

    private long repairedOnPrimaryBytes;
    private long repairedOnSecondaryBytes;
    private long unrepairedBytes;
    private string? firstFault;

    private sealed record Pair(string Id, SnapshotCheckLayout Layout, IBlockDevice Own, IBlockDevice? Remote);

    /// <summary>Null if nothing was repaired.</summary>
    public string? Repairs => repairedOnPrimaryBytes + repairedOnSecondaryBytes == 0 ? null
        : $"damaged snapshots were repaired from the other copy: {Size(repairedOnPrimaryBytes)} on the primary, "
            + $"{Size(repairedOnSecondaryBytes)} on the secondary";

    /// <summary>Null if no damage or difference remains.</summary>
    public string? Failure => firstFault is null ? null
        : $"{Size(unrepairedBytes)} of snapshots cannot be repaired. {firstFault}. Older snapshots may share this block. "
            + "Take a new snapshot, and delete the affected ones";

    public async Task RunAsync(CancellationToken token)
    {
        foreach (SnapshotIdentity snapshot in disk.List().Select(report => report.Snapshot).Reverse())
        {
            if (await disk.OpenCheckAsync(snapshot.Id, () => !token.IsCancellationRequested) is not { } own)
            {
                continue;
            }

            await using IBlockDevice? remote = await openRemote(snapshot.Id, token);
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

                // The repair of the secondary's disk saves the wrong content in its layer. So the rule for disks also decides that grain.
                case (true, true) when disk.IsUnchangedSince(pair.Id, grain.Offset):
                case (true, false):
                    repairedOnSecondaryBytes += await CopyAsync(pair.Own, pair.Remote!, grain, token);
                    break;
                case (true, true):
                    NoteFault(pair, grain, "differs between the copies, and either may be right");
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
        firstFault ??= $"At offset {grain.Offset}, the snapshot {pair.Id} {fault}";
    }

    private static async Task<long> CopyAsync(IBlockDevice source, IBlockDevice target, BlockRange grain, CancellationToken token)
    {
        BlockStatus status = await target.WriteAsync(grain.Offset, await ReadAsync(source, grain, token)).AsTask().WaitAsync(token);
        return status == BlockStatus.Ok ? grain.Length : throw new BlockIoException(status, "the repair of a snapshot", grain);
    }

    /// <summary>Returns zeroes without a device. The buffer is not pooled, because a cancelled read may still write to it.</summary>
    private static async Task<byte[]> ReadAsync(IBlockDevice? device, BlockRange range, CancellationToken token)
    {
        byte[] bytes = new byte[range.Length];
        BlockStatus status = device is null ? BlockStatus.Ok : await device.ReadAsync(range.Offset, bytes).AsTask().WaitAsync(token);
        return status == BlockStatus.Ok ? bytes : throw new BlockIoException(status, "a read of a snapshot", range);
    }

    private static string Size(long bytes) => new ByteQuantity(bytes).ToDisplayString();
}
