using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class SecondaryReplica
{
    private PoolActivity? Pool => (disk as LayeredDisk)?.Pool;

    /// <summary>The first failed forward of this epoch. It makes the checkpoint fail.</summary>
    private LatchedError? forwardFailure;

    /// <summary>Opens the device from which the primary of this term reads checksums during a verify.</summary>
    public ChecksumDevice OpenChecksums(Term term) => new(OpenTarget(term, isForRepairs: true), disk as ILocalDisk);

    /// <summary>Null unless the disk has checksums.</summary>
    public DamageDevice? OpenDamage(Term term) => disk is LayeredDisk { Checksums: not null } ? new(OpenTarget(term)) : null;

    /// <summary>Opens the device that the primary of this term writes to. Open one per connection or export.</summary>
    /// <exception cref="StaleTermException">This node has seen a higher term.</exception>
    public ReplicationTarget OpenTarget(Term term, bool isForRepairs = false)
    {
        terms.Refuse(term);
        return new(this, disk, term) { IsForRepairs = isForRepairs };
    }

    /// <summary>Reads the latest content. The primary uses this if its own disk fails.</summary>
    internal ValueTask<BlockStatus> ReadAsync(ReplicationTarget target, long offsetBytes, Memory<byte> destination) =>
        Accepts(target) ? disk.ReadAsync(offsetBytes, destination) : new(BlockStatus.Shutdown);

    /// <summary>A resync's chunks are answered late while guests use the pool. Only the size tells them from a guest's writes.</summary>
    internal ValueTask<BlockStatus> WriteAsync(ReplicationTarget target, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        (isResyncTarget ? null : Pool)?.NoteRequest(source.Length);
        long began = isResyncTarget && source.Length == PoolActivity.ChunkBytes ? time.GetTimestamp() : 0;
        ValueTask<BlockStatus> write = WriteAtOnceAsync(target, offsetBytes, source, flags);
        return began == 0 ? write : throttle.YieldAfterAsync(write, began, closing.Token);
    }

    private ValueTask<BlockStatus> WriteAtOnceAsync(
        ReplicationTarget target, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        BlockStatus refused = target.CheckWrite(offsetBytes, source.Length);
        if (refused != BlockStatus.Ok)
        {
            return new(refused);
        }

        BlockRange range = new(offsetBytes, source.Length);
        lineage.Recent.Add(range);
        if (!gate.TryEnter())
        {
            return WriteSlowAsync(target, entered: false, zeroes: false, range, source, flags);
        }

        if (!Accepts(target) || NeedsCopy(range) || awaitsAnnouncement || rotation.IsRecordInDoubt)
        {
            return WriteSlowAsync(target, entered: true, zeroes: false, range, source, flags);
        }

        ValueTask<BlockStatus> write = BeginWrite(zeroes: false, range, source, flags);
        if (!write.IsCompletedSuccessfully)
        {
            return FinishWriteAsync(write, range);
        }

        return new(FinishWrite(write.Result, range));
    }

    internal ValueTask<BlockStatus> WriteZeroesAsync(ReplicationTarget target, BlockRange range, RequestFlags flags)
    {
        BlockStatus refused = target.CheckWrite(range.Offset, range.Length);
        if (refused != BlockStatus.Ok || ((flags & RequestFlags.FastOnly) != 0 && !disk.Capabilities.CanZeroFast))
        {
            return new(refused == BlockStatus.Ok ? BlockStatus.NotSupported : refused);
        }

        lineage.Recent.Add(range);
        return WriteSlowAsync(target, gate.TryEnter(), zeroes: true, range, default, flags & ~RequestFlags.FastOnly);
    }

    internal async ValueTask<BlockStatus> FlushAsync(ReplicationTarget target)
    {
        if (!Accepts(target))
        {
            return BlockStatus.Shutdown;
        }

        BlockStatus status = await disk.FlushAsync();
        return status == BlockStatus.Ok
            ? Accepts(target) ? status : BlockStatus.Shutdown
            : ForwardFailed(ReplicationError.SecondaryDisk, status, $"a flush of the secondary disk: {status}");
    }

    /// <summary>The range enters the journal first, so that a promotion either finds it there or makes the intent fail.</summary>
    internal BlockStatus NoteIntent(ReplicationTarget target, BlockRange range)
    {
        BlockStatus refused = target.CheckWrite(range.Offset, range.Length);
        if (refused != BlockStatus.Ok || range.IsEmpty)
        {
            return refused;
        }

        lineage.Recent.Add(range);
        return Accepts(target) ? BlockStatus.Ok : BlockStatus.Shutdown;
    }

    internal async ValueTask<BlockStatus> StoreSyncPointAsync(ReplicationTarget target, long number, bool settles)
    {
        try
        {
            return !Accepts(target) ? BlockStatus.Shutdown
                : !await lineage.TryAcceptSyncPointAsync(number, settles) ? BlockStatus.InvalidArgument
                : BlockStatus.Ok;
        }
        catch (IOException e)
        {
            return ForwardFailed(ReplicationError.SecondaryDisk, BlockStatus.IoError, $"cannot store a sync point: {e.Message}");
        }
    }

    internal ValueTask<BlockStatus> GetExtentsAsync(
        ReplicationTarget target, BlockRange range, IList<BlockExtent> extents, int maxExtents) =>
        Accepts(target) ? disk.GetExtentsAsync(range, extents, maxExtents) : new(BlockStatus.Shutdown);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WriteSlowAsync(
        ReplicationTarget target, bool entered, bool zeroes, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        if (!entered)
        {
            await gate.EnterAsync();
        }

        BlockStatus prepared;
        try
        {
            prepared = await PrepareWriteAsync(target, range, zeroes);
        }
        catch (Exception e) when (OwnedTasks.IsBug(e))
        {
            prepared = Crashed(e);
        }

        if (prepared != BlockStatus.Ok)
        {
            gate.Exit();
            return prepared;
        }

        // Zeroes skip the holes, and a repair restores the old content.
        return Tasks.Check(zeroes || target.IsForRepairs || !NeedsCopy(range), "a grain is saved before it is overwritten")
            ? await FinishWriteAsync(BeginWrite(zeroes, range, source, flags), range)
            : FinishWrite(BlockStatus.Shutdown, range);
    }

    private ValueTask<BlockStatus> BeginWrite(bool zeroes, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        try
        {
            return !CheckBeforeWrite() ? new(BlockStatus.Shutdown)
                : zeroes ? ZeroFallback.WriteZeroesAsync(disk, range, flags)
                : disk.WriteAsync(range.Offset, source, flags);
        }
        catch (Exception e) when (OwnedTasks.IsBug(e))
        {
            return new(Crashed(e));
        }
    }

    /// <summary>Asserts that a restart would find the checkpoint that this write preserves. False if the replica has stopped.</summary>
    private bool CheckBeforeWrite()
    {
        Tasks.Check(rotation.Stored.Epoch == Epoch, "a write belongs to the stored epoch");
        Tasks.Check(
            HoldsCheckpoint || rotation.IsRecordInDoubt || !rotation.Stored.HasBuffers,
            "the loss of a checkpoint is stored before its content is overwritten");
        return Tasks.Crash is null;
    }

    /// <summary>The request must still leave the gate, or the replica could not be closed.</summary>
    private BlockStatus Crashed(Exception bug)
    {
        Tasks.Fail(bug);
        return BlockStatus.Shutdown;
    }

    /// <summary>Saves the old content. The write stays inside the gate meanwhile, so that no checkpoint can overtake it.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> PrepareWriteAsync(ReplicationTarget target, BlockRange range, bool zeroes)
    {
        if (!Accepts(target))
        {
            return BlockStatus.Shutdown;
        }

        if (awaitsAnnouncement && !await TryForgetLineageAsync())
        {
            return ForwardFailed(
                ReplicationError.SecondaryDisk, BlockStatus.IoError, $"cannot store the metadata before a write at {range}");
        }

        BlockStatus copied =
            NeedsCopy(range) && !target.IsForRepairs ? await copyBeforeWrite.CopyAsync(buffers!, range, zeroes) : BlockStatus.Ok;
        if (copied == BlockStatus.Ok)
        {
            return !rotation.IsRecordInDoubt || await TryConfirmRecordAsync()
                ? BlockStatus.Ok
                : ForwardFailed(ReplicationError.Backup, BlockStatus.IoError, $"cannot store the epoch record before a write at {range}");
        }

        bool keepsOlder = copied == BlockStatus.NoSpace && await MustKeepOlderAsync(isBufferFull: true);
        if (!Accepts(target))
        {
            // A failover has begun meanwhile, and may need the buffers.
            return BlockStatus.Shutdown;
        }

        if (keepsOlder)
        {
            return ForwardFailed(ReplicationError.Backup, copied, $"saving the older content of {range} in the pool: {copied}");
        }

        if (!isResyncTarget && copied is not (BlockStatus.NoSpace or BlockStatus.Overflow))
        {
            // CopyBeforeWrite has reported the error.
            Interlocked.CompareExchange(ref forwardFailure, errors.First, null);
            return copied;
        }

        // The resync can continue without the older content, and its write repairs an unreadable sector. No write can wait for a
        // checkpoint to free space, because the checkpoint waits for the write.
        bool mayDrop = isResyncTarget || copied != BlockStatus.Overflow || !DetachesWhenFull;
        return mayDrop && await TryDropCheckpointAsync()
            ? BlockStatus.Ok
            : ForwardFailed(
                ReplicationError.Backup, BlockStatus.NoSpace, $"the buffer is full ({BufferedBytes} bytes): no space for {range}");
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> FinishWriteAsync(ValueTask<BlockStatus> write, BlockRange range)
    {
        BlockStatus status;
        try
        {
            status = await write;
        }
        catch (Exception e) when (OwnedTasks.IsBug(e))
        {
            status = Crashed(e);
        }

        return FinishWrite(status, range);
    }

    /// <summary>Records a failure before it leaves the gate. Otherwise a waiting checkpoint could succeed without this write.</summary>
    private BlockStatus FinishWrite(BlockStatus status, BlockRange range)
    {
        if (!Tasks.Check(serving == Serving.Replicating, "a failover waits for the forwards in flight"))
        {
            status = BlockStatus.Shutdown;
        }
        else if (status != BlockStatus.Ok)
        {
            ForwardFailed(ReplicationError.SecondaryDisk, status, $"a forwarded write at {range} on the secondary disk: {status}");
        }
        else if (HoldsCheckpoint)
        {
            NoteWriteAfterCheckpoint();
        }

        gate.Exit();
        return status;
    }

    /// <summary>A repair has its own connection. So it may come from a primary that has not noticed a restart of this replica.</summary>
    private bool Accepts(ReplicationTarget target) =>
        IsServing(target) && !(target.IsForRepairs && (awaitsAnnouncement || isResyncTarget));

    private bool IsServing(ReplicationTarget target) =>
        serving == Serving.Replicating && Tasks.Crash is null && terms.IsCurrent(target.Term) && !target.IsClosed;

    private bool NeedsCopy(BlockRange range) => HoldsCheckpoint && !buffers!.Copied.IsAllSet(range);

    private BlockStatus ForwardFailed(ReplicationError number, BlockStatus status, string message)
    {
        LatchedError error = new(number, status, message, time.GetUtcNow());
        Interlocked.CompareExchange(ref forwardFailure, error, null);
        ranOutOfSpace |= status == BlockStatus.NoSpace;
        errors.Report(number, status, message);
        return status;
    }

    private void ForgetForwardFailure() => Volatile.Write(ref forwardFailure, null);

    private bool DetachesWhenFull => policy.OnFull == BufferFullPolicy.Detach;
}

/// <summary>
/// The secondary disk as the primary of one term sees it. Requests fail with Shutdown before Start, after a higher term was seen, and after
/// a promotion. Disposing the target does not close the replica.
/// </summary>
public sealed class ReplicationTarget : IBlockDevice
{
    private readonly SecondaryReplica replica;
    private readonly IBlockDevice disk;
    private volatile bool isClosed;

    internal ReplicationTarget(SecondaryReplica replica, IBlockDevice disk, Term term)
    {
        this.replica = replica;
        this.disk = disk;
        Term = term;
    }

    public Term Term { get; }

    /// <summary>
    /// A write restores what the disk should hold, so the old content is not saved. If the range was not written since the last checkpoint,
    /// that repairs the checkpoint too.
    /// </summary>
    public bool IsForRepairs { get; internal init; }

    public long LengthBytes => disk.LengthBytes;

    public DeviceCapabilities Capabilities => disk.Capabilities;

    public string? CheckpointFailure { get; private set; }

    internal bool IsClosed => isClosed;

    /// <summary>The checkpoint contains every write made before this call.</summary>
    /// <param name="sequence">The primary's number for it.</param>
    public async ValueTask<BlockStatus> CheckpointAsync(long sequence = 0)
    {
        try
        {
            await replica.CheckpointAsync(Term);
            (CheckpointFailure, replica.CheckpointSequence) = (null, sequence);
            return BlockStatus.Ok;
        }
        catch (ReplicationException e)
        {
            CheckpointFailure = e.Message;
            return e.Fault is ReplicationFault.StaleTerm or ReplicationFault.Superseded ? BlockStatus.Shutdown
                : replica.Follower is not null ? BlockStatus.NotPermitted
                : BlockStatus.IoError;
        }
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        replica.ReadAsync(this, offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        replica.WriteAsync(this, offsetBytes, source, flags);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        replica.WriteZeroesAsync(this, range, flags);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        replica.GetExtentsAsync(this, range, extents, maxExtents);

    /// <summary>Writes zeroes, so that the content is defined. Only a foreign primary sends a discard.</summary>
    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refused = this.CheckDiscard(range.Offset, range.Length);
        return refused != BlockStatus.Ok || !Capabilities.CanZeroFast
            ? new(refused)
            : WriteZeroesAsync(range, flags | RequestFlags.MayUnmap);
    }

    public ValueTask<BlockStatus> FlushAsync() => replica.FlushAsync(this);

    public ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => replica.StoreSyncPointAsync(this, number, settles);

    public BlockStatus NoteIntent(BlockRange range) => replica.NoteIntent(this, range);

    public ValueTask<BlockStatus> SwitchLayerAsync(long number) => replica.SwitchLayerAsync(this, number);

    public ValueTask DisposeAsync()
    {
        isClosed = true;
        return ValueTask.CompletedTask;
    }
}
