using Colo.Blocks;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>The active faults of a disk.</summary>
internal sealed class DiskFaults
{
    public double ReadFails { get; set; }

    public double WriteFails { get; set; }

    public double FlushFails { get; set; }

    public double IsFull { get; set; }

    /// <summary>If set, a write that ends after this offset finds no space.</summary>
    public long? AllocatedBytes { get; set; }

    /// <summary>The requests that have failed so far, in any file.</summary>
    public int Errors { get; set; }

    public TimeSpan Slowness { get; set; }

    /// <summary>The time that a flush of so many bytes takes, if that matters.</summary>
    public Func<long, TimeSpan>? FlushTime { get; set; }

    /// <summary>If set, reads and FUA writes are served one after the other, and each takes this long.</summary>
    public TimeSpan SeekTime { get; set; }

    public bool Hangs { get; set; }

    public bool LineageHangs { get; set; }

    public bool MapSyncFails { get; set; }

    /// <summary>No lineage file can be written or replaced. The other files work.</summary>
    public bool LineageFails { get; set; }

    /// <summary>The pool's probe and the state files still respond while the disk hangs.</summary>
    public bool ProbeResponds { get; set; }

    /// <summary>A flush has failed. All flushes fail until the disk is reopened.</summary>
    public bool HasFailedFlush { get; set; }

    /// <summary>Requests that wait for the hung disk.</summary>
    public List<Action> Hung { get; } = [];

    /// <summary>When the oldest hung request arrived.</summary>
    public TimeSpan HungSince { get; private set; }

    public void Hang(Action resume, TimeSpan now)
    {
        HungSince = Hung.Count == 0 ? now : HungSince;
        Hung.Add(resume);
    }

    public void EndHang()
    {
        (Hangs, ProbeResponds, LineageHangs) = (false, false, false);
        List<Action> late = [.. Hung];
        Hung.Clear();
        late.ForEach(answer => answer());
    }

    public void Clear()
    {
        (ReadFails, WriteFails, FlushFails, IsFull, Slowness, Hangs) = (0, 0, 0, 0, TimeSpan.Zero, false);
        (HasFailedFlush, ProbeResponds, MapSyncFails, LineageFails) = (false, false, false, false);
    }
}

/// <summary>
/// An open file on a <see cref="Medium"/>. Requests complete at once or after a delay. If the process is killed, a write in flight is
/// applied fully, partly or not at all.
/// </summary>
internal sealed class SimDisk : IBlockDevice
{
    private readonly SimProcess process;
    private readonly Medium medium;
    private readonly DiskFaults faults;
    private readonly Dice dice;
    private readonly List<(long Offset, byte[] Content)> inFlight = [];
    private FailedWriteback? failedWriteback;
    private int flushesInFlight;
    private TimeSpan busyUntil;

    public SimDisk(SimProcess process, Medium medium, DiskFaults faults, Dice dice)
    {
        (this.process, this.medium, this.faults, this.dice) = (process, medium, faults, dice);
        process.WhenKilled(TearWritesInFlight);
        process.WhenKilled(() => medium.HasInterruptedFlush |= flushesInFlight > 0);
    }

    public long LengthBytes => medium.LengthBytes;

    public bool HasFailedFlush { get; private set; }

    /// <summary>Called when a flush fails. The next power loss drops its sectors, even if later flushes succeed.</summary>
    public Action? FlushFailed { get; init; }

    /// <summary>Called with the offset and the content when a write begins.</summary>
    public Action<long, byte[]>? Writes { get; init; }

    public bool IsSparse { get; init; }

    /// <summary>If false, a FUA write makes only itself durable.</summary>
    public bool FuaFlushesAll { get; init; } = true;

    public DeviceCapabilities Capabilities { get; init; } = new(PreferredBlockBytes: 4096);

    /// <summary>Fails the writeback of all dirty sectors. As in Linux, only the next flush reports the error.</summary>
    /// <param name="isEvicted">While it returns true, a read of these sectors returns their older content.</param>
    public void FailWriteback(Func<bool> isEvicted) => failedWriteback = new(medium.DirtySectors(), medium.Writes, isEvicted);

    /// <summary>Sectors for which a read has returned older content.</summary>
    public HashSet<int> Reverted { get; } = [];

    /// <summary>Does nothing after a failed flush, as in RawFile.</summary>
    public void DropCache() => _ = !HasFailedFlush && !process.IsDead && medium.DropCache();

    public void CancelFailedWriteback() => failedWriteback = null;

    /// <summary>Another file's flush has failed. The disk counts as failed without a flush of its own, as RawFile does.</summary>
    public void LoseCache()
    {
        Lose(medium.DirtySectors());
        medium.Checksums?.MarkClean(medium.Checksums.DirtySectors());
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus refused = this.CheckRead(offsetBytes, destination.Length);
        return refused != BlockStatus.Ok ? new(refused) : DoAsync(() =>
        {
            if (dice.Chance(faults.ReadFails) || !medium.IsReadable(offsetBytes, destination.Length))
            {
                return BlockStatus.IoError;
            }

            medium.Read(offsetBytes, destination.Span);
            RevertEvicted(offsetBytes, destination.Span);
            return BlockStatus.Ok;
        }, least: QueueForSeek());
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refused = this.CheckWrite(offsetBytes, source.Length);
        return refused != BlockStatus.Ok ? new(refused) : PutAsync(offsetBytes, source.ToArray(), flags);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refused = this.CheckWrite(range.Offset, range.Length);
        return refused != BlockStatus.Ok ? new(refused) : PutAsync(range.Offset, new byte[range.Length], flags);
    }

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => WriteZeroesAsync(range, flags);

    public ValueTask<BlockStatus> FlushAsync()
    {
        int[] sectors = medium.DirtySectors();
        flushesInFlight++;
        return DoAsync(
            () =>
            {
                flushesInFlight--;
                if (medium.FailsNextFlush && sectors.Length > 0)
                {
                    medium.FailsNextFlush = false;
                    Lose(sectors);
                }

                return Flush(sectors);
            },
            least: TimeSpan.FromMicroseconds(100) + (faults.FlushTime?.Invoke((long)sectors.Length * Medium.SectorBytes) ?? default));
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        BlockStatus refused = this.CheckRead(range.Offset, range.Length);
        if (refused == BlockStatus.Ok && IsSparse)
        {
            return DoAsync(() =>
            {
                extents.Add(FirstExtent(range));
                return BlockStatus.Ok;
            }, least: TimeSpan.Zero);
        }

        if (refused == BlockStatus.Ok)
        {
            extents.Add(
                new(range, medium.ReadsZeroes(range.Offset, (int)range.Length) ? ExtentKind.Hole | ExtentKind.Zero : ExtentKind.Data));
        }

        return new(refused);
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private BlockExtent FirstExtent(BlockRange range)
    {
        const int Grain = LineageFiles.GrainBytes;
        long end = range.Offset / Grain * Grain;
        bool isHole = medium.IsHole(end, Grain);
        while (end < range.End && medium.IsHole(end, Grain) == isHole)
        {
            end += Grain;
        }

        return new(BlockRange.FromTo(range.Offset, Math.Min(end, range.End)), isHole ? ExtentKind.Hole | ExtentKind.Zero : ExtentKind.Data);
    }

    private void RevertEvicted(long offsetBytes, Span<byte> read)
    {
        if (failedWriteback is not { } failed || !failed.IsEvicted())
        {
            return;
        }

        foreach (int sector in failed.Sectors)
        {
            long at = ((long)sector * Medium.SectorBytes) - offsetBytes;
            if (at >= 0 && at < read.Length && !medium.IsWrittenSince(sector, failed.Writes))
            {
                medium.StableSector(sector).CopyTo(read[(int)at..]);
                Reverted.Add(sector);
            }
        }
    }

    private ValueTask<BlockStatus> PutAsync(long offset, byte[] content, RequestFlags flags)
    {
        (long Offset, byte[] Content) write = (offset, content);
        (process.IsDead ? null : Writes)?.Invoke(offset, content);
        inFlight.Add(write);
        return DoAsync(() =>
        {
            inFlight.Remove(write);
            if (dice.Chance(faults.IsFull) || offset + content.Length > faults.AllocatedBytes)
            {
                return BlockStatus.NoSpace;
            }

            if (dice.Chance(faults.WriteFails))
            {
                Put(offset, content, dice.Below((content.Length / Medium.SectorBytes) + 1));
                return BlockStatus.IoError;
            }

            medium.Write(offset, content);
            return (flags & RequestFlags.ForceUnitAccess) == 0 ? BlockStatus.Ok
                : Flush(FuaFlushesAll ? medium.DirtySectors() : [.. Medium.SectorsOf((int)(offset / Medium.BlockBytes))]);
        }, least: (flags & RequestFlags.ForceUnitAccess) == 0 ? default : QueueForSeek());
    }

    /// <summary>Returns the time until this request is served.</summary>
    private TimeSpan QueueForSeek()
    {
        TimeSpan now = process.Engine.Elapsed;
        busyUntil = (busyUntil > now ? busyUntil : now) + faults.SeekTime;
        return busyUntil - now;
    }

    private BlockStatus Flush(int[] sectors)
    {
        // The failure is sticky, as in RawFile, because Linux reports it only once.
        if (HasFailedFlush)
        {
            return BlockStatus.IoError;
        }

        if (dice.Chance(faults.FlushFails) || failedWriteback is not null)
        {
            Lose(sectors);
            return BlockStatus.IoError;
        }

        medium.MakeDurable(sectors);
        return BlockStatus.Ok;
    }

    private void Lose(int[] sectors)
    {
        medium.MarkClean(sectors);
        faults.Errors++;
        HasFailedFlush = faults.HasFailedFlush = true;
        FlushFailed?.Invoke();
    }

    private ValueTask<BlockStatus> DoAsync(Func<BlockStatus> what, TimeSpan least = default)
    {
        TaskCompletionSource<BlockStatus> answered = new();
        if (process.IsDead)
        {
            return new(answered.Task);
        }

        if (least == default && !faults.Hangs && faults.Slowness == default && dice.Chance(0.3))
        {
            // A page cache hit.
            return new(Counted(what()));
        }

        void Answer() => process.Do(() =>
        {
            if (faults.Hangs)
            {
                faults.Hang(Answer, process.Engine.Elapsed);
                return;
            }

            answered.SetResult(Counted(what()));
        });
        process.Engine.After(least + TimeSpan.FromMicroseconds(10 + dice.Below(300)) + faults.Slowness, Answer);
        return new(answered.Task);
    }

    private BlockStatus Counted(BlockStatus status)
    {
        faults.Errors += status == BlockStatus.Ok ? 0 : 1;
        return status;
    }

    private void TearWritesInFlight()
    {
        foreach ((long offset, byte[] content) in inFlight)
        {
            Put(offset, content, dice.Below((content.Length / Medium.SectorBytes) + 1));
        }

        inFlight.Clear();
    }

    private void Put(long offset, byte[] content, int sectors)
    {
        if (sectors > 0)
        {
            medium.Write(offset, content.AsSpan(0, Math.Min(content.Length, sectors * Medium.SectorBytes)));
        }
    }

    private sealed record FailedWriteback(int[] Sectors, long Writes, Func<bool> IsEvicted);
}
