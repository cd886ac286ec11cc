using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>A machine's checkpoint buffers, and the record that names the current pair.</summary>
internal sealed class BufferMemory
{
    /// <summary>The space of an empty pair.</summary>
    public const int PairGrains = 4;

    /// <summary>Enough for a few pairs, but not for the guest's writes between two checkpoints.</summary>
    public const int ScarceGrains = 32;

    public SortedDictionary<long, (OverlayFile Hidden, OverlayFile Active)> Pairs { get; } = [];

    public IEnumerable<OverlayFile> Files => Pairs.Values.SelectMany(pair => new[] { pair.Hidden, pair.Active });

    /// <summary>The buffers are files in the pool, so they can lose unflushed writes.</summary>
    public bool IsInPool { get; init; }

    /// <summary>See <see cref="Faults.FaultKind.BufferWritebackFails"/>.</summary>
    public bool WritebackFails { get; private set; }

    public EpochRecord Record { get; set; } = EpochRecord.None;

    public string RecordBoot { get; set; } = "";

    /// <summary>The disk that the buffers belong to.</summary>
    public Medium? RecordDisk { get; set; }

    /// <summary>The tmpfs is full.</summary>
    public bool IsFull { get; set; }

    /// <summary>The space that all pairs share. Null if there is enough.</summary>
    public int? RoomGrains { get; set; }

    /// <summary>See <see cref="Faults.FaultKind.EpochRecordFails"/>.</summary>
    public bool RecordFails { get; set; }

    public bool HasLastWriteFailed { get; set; }

    /// <summary>The checksum of the record is wrong.</summary>
    public bool IsRotten { get; set; }

    public bool HasRoomFor(int grains) => !IsFull
        && (RoomGrains is not { } room || grains + Pairs.Values.Sum(p => PairGrains + p.Hidden.DataGrains + p.Active.DataGrains) <= room);

    /// <returns>The action that ends the fault.</returns>
    public Action FailWriteback(Dice dice)
    {
        WritebackFails = true;
        Files.ToList().ForEach(file => file.FailWriteback(dice));
        return RepairWriteback;
    }

    public void RepairWriteback() => WritebackFails = false;

    public bool TryFlush(OverlayFile file, Dice dice)
    {
        if (WritebackFails)
        {
            file.FailWriteback(dice);
        }

        return file.TryFlush();
    }

    public void Remount(Dice dice) => Files.ToList().ForEach(file => file.Remount(dice));

    public void LosePower() => Pairs.Clear();

    public void Clear()
    {
        (Record, IsRotten) = (EpochRecord.None, false);
        Pairs.Clear();
    }
}

/// <summary>Simulates the agent's buffer store on <see cref="BufferMemory"/>.</summary>
internal sealed class SimEpochStore(SimProcess process, BufferMemory memory, Medium? disk, string boot, long lengthBytes, Dice dice)
    : IBufferStore
{
    public bool IsInPool => memory.IsInPool;

    /// <summary>Called for a record that is stored although its write fails.</summary>
    public Action<EpochRecord>? StoredDespiteError { get; init; }

    public EpochRecord Read() =>
        memory.IsRotten ? throw new StateFileException(StateFileError.Torn, "epoch", "its checksum is wrong")
        : memory.RecordDisk == disk
            && (memory.RecordBoot.StartsWith(boot, StringComparison.Ordinal) || memory.Record.Phase == EpochPhase.Done)
            ? memory.Record
            : EpochRecord.None;

    public ValueTask<EpochRecord> ReadAsync() => new(Read());

    public ValueTask<EpochOverlays?> OpenAsync(long epoch)
    {
        RemoveAllBut(epoch);
        return new(memory.Pairs.TryGetValue(epoch, out (OverlayFile Hidden, OverlayFile Active) pair)
            && TryFlushAtOpen(pair.Hidden, pair.Active)
            ? new EpochOverlays(epoch, Open(pair.Hidden), Open(pair.Active))
            : null);
    }

    public async ValueTask<EpochOverlays> PrepareAsync(long epoch)
    {
        await process.Time.DelayAsync(TimeSpan.FromMicroseconds(200 + dice.Below(2000)));
        if (!memory.HasRoomFor(BufferMemory.PairGrains))
        {
            throw new IOException("no space left for fresh buffers");
        }

        (OverlayFile Hidden, OverlayFile Active) pair = (new(), new());
        memory.Pairs[epoch] = pair;
        return new(epoch, Open(pair.Hidden), Open(pair.Active));
    }

    public ValueTask CommitAsync(EpochRecord record)
    {
        if (process.IsDead)
        {
            return new(new TaskCompletionSource().Task);
        }

        (memory.Record, memory.RecordBoot, memory.RecordDisk) = (record, boot, disk);
        memory.HasLastWriteFailed = memory.RecordFails && !memory.HasLastWriteFailed;
        (memory.HasLastWriteFailed ? StoredDespiteError : null)?.Invoke(record);
        return memory.HasLastWriteFailed
            ? throw new StateFileException(StateFileError.Io, "epoch", "cannot be synced")
            : ValueTask.CompletedTask;
    }

    public async ValueTask DiscardAsync(EpochOverlays pair)
    {
        await process.Time.DelayAsync(TimeSpan.FromMicroseconds(dice.Below(1000)));
        if (!process.IsDead)
        {
            memory.Pairs.Remove(pair.Epoch);
        }
    }

    public void Clear() => memory.Clear();

    private bool TryFlushAtOpen(OverlayFile hidden, OverlayFile active)
    {
        if (memory.Record.Phase != EpochPhase.Committing)
        {
            return memory.TryFlush(hidden, dice) && memory.TryFlush(active, dice);
        }

        // A commit flushes each write, so an earlier failure has lost none that was acknowledged.
        active.HasFailedFlush = false;
        return memory.TryFlush(active, dice) ? true : throw new StateFileException(StateFileError.Io, "active", "cannot be flushed");
    }

    private void RemoveAllBut(long epoch)
    {
        foreach (long other in memory.Pairs.Keys.Where(e => e != epoch).ToArray())
        {
            memory.Pairs.Remove(other);
        }
    }

    private SimOverlay Open(OverlayFile file) => new(process, file, memory, lengthBytes, dice);
}

internal sealed class SimOverlay(SimProcess process, OverlayFile file, BufferMemory memory, long lengthBytes, Dice dice) : IOverlayDevice
{
    public const int Grain = 4096;

    public int GrainBytes => Grain;

    public long AllocatedBytes => (64 << 10) + (file.DataGrains * Grain);

    public long LengthBytes => lengthBytes;

    public DeviceCapabilities Capabilities { get; } = new(PreferredBlockBytes: Grain);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => DoAsync(() =>
    {
        for (int done = 0; done < destination.Length;)
        {
            long at = offsetBytes + done;
            int length = (int)Math.Min(destination.Length - done, Grain - (at % Grain));
            Span<byte> part = destination.Span.Slice(done, length);
            if (file.Grains.TryGetValue(at / Grain, out byte[]? grain))
            {
                grain.AsSpan((int)(at % Grain), length).CopyTo(part);
            }
            else
            {
                part.Clear();
            }

            done += length;
        }

        return BlockStatus.Ok;
    });

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        byte[] content = source.ToArray();
        return FlushIfAskedAsync(DoAsync(() => Put(offsetBytes, content)), flags);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        FlushIfAskedAsync(DoAsync(() => Put(range.Offset, new byte[range.Length], isZero: true)), flags);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.Ok);

    public async ValueTask<BlockStatus> FlushAsync()
    {
        if (memory.IsInPool)
        {
            await process.Time.DelayAsync(TimeSpan.FromMicroseconds(100 + dice.Below(3000)));
        }

        return memory.TryFlush(file, dice) ? BlockStatus.Ok : BlockStatus.IoError;
    }

    public ValueTask<BlockStatus> MakeEmptyAsync()
    {
        file.Grains.Clear();
        file.DataGrains = 0;
        return new(BlockStatus.Ok);
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        long at = range.Offset;
        for (int count = 0; at < range.End && count < maxExtents; count++)
        {
            bool held = file.Grains.ContainsKey(at / Grain);
            long end = at;
            while (end < range.End && file.Grains.ContainsKey(end / Grain) == held)
            {
                end = Math.Min(range.End, ((end / Grain) + 1) * Grain);
            }

            extents.Add(new(BlockRange.FromTo(at, end), held ? ExtentKind.Data : ExtentKind.Hole | ExtentKind.Zero));
            at = end;
        }

        return new(BlockStatus.Ok);
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private ValueTask<BlockStatus> FlushIfAskedAsync(ValueTask<BlockStatus> write, RequestFlags flags) =>
        memory.IsInPool && flags.HasFlag(RequestFlags.ForceUnitAccess) ? FlushAfterAsync(write) : write;

    private async ValueTask<BlockStatus> FlushAfterAsync(ValueTask<BlockStatus> write)
    {
        BlockStatus status = await write;
        return status == BlockStatus.Ok ? await FlushAsync() : status;
    }

    private BlockStatus Put(long offset, ReadOnlySpan<byte> content, bool isZero = false)
    {
        if (!memory.HasRoomFor(isZero ? 0 : content.Length / Grain))
        {
            return BlockStatus.NoSpace;
        }

        while (!content.IsEmpty)
        {
            int within = (int)(offset % Grain);
            int length = Math.Min(content.Length, Grain - within);
            if (memory.IsInPool)
            {
                file.MarkUnflushed(offset / Grain);
            }

            if (isZero && length == Grain)
            {
                file.DataGrains -= file.Grains.GetValueOrDefault(offset / Grain, OverlayFile.Zeroes) == OverlayFile.Zeroes ? 0 : 1;
                file.Grains[offset / Grain] = OverlayFile.Zeroes;
            }
            else
            {
                if (!file.Grains.TryGetValue(offset / Grain, out byte[]? grain) || grain == OverlayFile.Zeroes)
                {
                    file.Grains[offset / Grain] = grain = new byte[Grain];
                    file.DataGrains++;
                }

                content[..length].CopyTo(grain.AsSpan(within));
            }

            content = content[length..];
            offset += length;
        }

        return BlockStatus.Ok;
    }

    private ValueTask<BlockStatus> DoAsync(Func<BlockStatus> what)
    {
        TaskCompletionSource<BlockStatus> answered = new();
        if (process.IsDead)
        {
            return new(answered.Task);
        }

        if (dice.Chance(0.6))
        {
            return new(what());
        }

        process.Engine.After(TimeSpan.FromMicroseconds(1 + dice.Below(60)), () => process.Do(() => answered.SetResult(what())));
        return new(answered.Task);
    }
}
