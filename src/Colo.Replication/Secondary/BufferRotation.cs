using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Creates the next checkpoint buffers in advance and deletes the old ones in the background, so that a checkpoint takes constant time. It
/// owns all buffers that are not in use.
/// </summary>
/// <param name="flushFailedAsync">Called when a background flush fails. It may wait for requests.</param>
internal sealed class BufferRotation(
    IEpochStore store,
    long lengthBytes,
    ErrorLatch errors,
    OwnedTasks tasks,
    Func<EpochOverlays, Task> flushFailedAsync,
    TimeProvider time)
{
    /// <summary>Forwards wait for such flushes, and must stay well within the primary's peer timeout, by default 3 seconds.</summary>
    private static readonly TimeSpan PacedFlushTime = TimeSpan.FromMilliseconds(500);

    private long nextEpoch = 1;
    private Task<CheckpointBuffers>? prepared;
    private Task dropping = Task.CompletedTask;
    private bool isClosed;
    private volatile bool isRecordInDoubt;

    /// <summary>The epoch that the next swap begins, with or without buffers.</summary>
    public long NextEpoch => nextEpoch;

    /// <summary>The last write of the record failed, so a restart may find the old or the new one.</summary>
    public bool IsRecordInDoubt => isRecordInDoubt;

    /// <summary>The record that a restart would find. Read it after <see cref="IsRecordInDoubt"/>.</summary>
    public EpochRecord Stored { get; private set; } = EpochRecord.None;

    /// <summary>Reads the epoch record and reopens its buffers. They are null if they are missing or the phase does not use them.</summary>
    public async ValueTask<(EpochRecord Record, CheckpointBuffers? Adopted)> OpenAsync()
    {
        EpochRecord record = Stored = await store.ReadAsync();
        nextEpoch = record.Epoch + 1;
        EpochOverlays? pair = await store.OpenAsync(record.HasBuffers ? record.Epoch : 0);
        if (pair is null)
        {
            return (record, null);
        }

        try
        {
            RequireLength(pair);
            return (record, await CheckpointBuffers.AdoptAsync(pair, PacerFor(pair)));
        }
        catch (ReplicationException)
        {
            await CloseAsync(pair);
            throw;
        }
    }

    /// <summary>Waits for the next empty buffers. A failure is latched as <see cref="ReplicationError.MakeEmpty"/>.</summary>
    public async ValueTask<CheckpointBuffers> TakeAsync()
    {
        RequireOpen();
        if (prepared is null or { IsFaulted: true })
        {
            Prepare();
        }

        try
        {
            CheckpointBuffers fresh = await prepared!;
            RequireLength(fresh.Pair);
            return fresh;
        }
        catch (Exception e) when (e is IOException or BlockIoException or UnauthorizedAccessException)
        {
            prepared = null;
            throw Failed($"new checkpoint buffers cannot be created: {e.Message}", e);
        }
    }

    public async ValueTask RequireEmptiableAsync(CheckpointBuffers fresh)
    {
        BlockStatus hidden = await fresh.Hidden.MakeEmptyAsync();
        BlockStatus active = await fresh.Active.MakeEmptyAsync();
        if (hidden != BlockStatus.Ok || active != BlockStatus.Ok)
        {
            throw Failed($"hidden or active disk cannot be emptied ({hidden}, {active})", inner: null);
        }
    }

    /// <param name="taken">The new buffers that the record names, if any. The caller owns them afterwards.</param>
    /// <exception cref="ReplicationException">The error is latched, and the record may be in doubt. The next attempt uses the same
    /// buffers, unless their files are gone.</exception>
    public async ValueTask CommitAsync(EpochRecord record, CheckpointBuffers? taken)
    {
        RequireOpen();
        AssertFollows(record);
        try
        {
            await store.CommitAsync(record);
        }
        catch (FileNotFoundException e) when (taken is not null)
        {
            // Skip this epoch number. Files that now have its names are not ours to overwrite.
            (prepared, nextEpoch) = (null, taken.Pair.Epoch + 1);
            await CloseAsync(taken.Pair);
            throw Failed($"epoch {record.Epoch} cannot begin: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            isRecordInDoubt = true;
            throw Failed($"epoch {record.Epoch} ({record.Phase}) cannot be recorded: {e.Message}", e);
        }

        Stored = record;
        isRecordInDoubt = false;
        if (record.Epoch == nextEpoch)
        {
            if (taken is null && prepared is not null)
            {
                dropping = DropUnusedAsync(dropping, prepared);
            }

            (prepared, nextEpoch) = (null, nextEpoch + 1);
        }
    }

    public async ValueTask<bool> TryCommitAsync(EpochRecord record)
    {
        try
        {
            await CommitAsync(record, taken: null);
            return true;
        }
        catch (ReplicationException)
        {
            return false;
        }
    }

    public void Drop(CheckpointBuffers? old)
    {
        if (old is not null && !isClosed)
        {
            dropping = DropAsync(dropping, old);
        }
    }

    /// <summary>Starts to create the next buffers. A failure has no effect until they are taken.</summary>
    public void Prepare()
    {
        (long epoch, Task dropped) = (nextEpoch, dropping);
        prepared = Task.Run(() => PrepareAsync(epoch, dropped));
    }

    /// <summary>Closes what is open. The files stay for the next process to adopt or remove.</summary>
    public async ValueTask DisposeAsync(CheckpointBuffers? inUse)
    {
        isClosed = true;
        await tasks.EndAsync();
        await dropping.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (prepared is not null)
        {
            await ((Task)prepared).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (prepared.IsCompletedSuccessfully)
            {
                await CloseAsync((await prepared).Pair);
            }
        }

        if (inUse is not null)
        {
            await CloseAsync(inUse.Pair);
        }
    }

    private void AssertFollows(EpochRecord next)
    {
        bool isSameEpoch = next.Epoch == Stored.Epoch;
        tasks.Assert(next.Epoch >= Stored.Epoch, "the stored epoch never falls");
        tasks.Assert(Stored.Phase != EpochPhase.Done || next == Stored, "replication does not continue after its end is stored");
        tasks.Assert(!isSameEpoch || Stored.HasBuffers || !next.HasBuffers, "a dropped checkpoint never returns");
        tasks.Assert(isSameEpoch || next.Phase is not (EpochPhase.Committing or EpochPhase.Done), "a failover begins no epoch");
        tasks.Assert(!isSameEpoch || !Stored.IsResync || !next.IsInSync, "a resync ends only with a new epoch");
    }

    /// <summary>After the close, the files belong to the next replica that opens them.</summary>
    private void RequireOpen()
    {
        if (isClosed)
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the replica is closed");
        }
    }

    private static async ValueTask CloseAsync(EpochOverlays pair)
    {
        await pair.Hidden.DisposeAsync();
        await pair.Active.DisposeAsync();
    }

    private async Task<CheckpointBuffers> PrepareAsync(long epoch, Task dropped)
    {
        bool isDropping = !dropped.IsCompleted;
        try
        {
            return Fresh(await store.PrepareAsync(epoch));
        }
        catch (IOException) when (isDropping)
        {
            // The old buffers may fill the medium. The first attempt does not wait for them, because large files are deleted slowly.
            await dropped.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return Fresh(await store.PrepareAsync(epoch));
        }
    }

    private CheckpointBuffers Fresh(EpochOverlays pair) => new(pair, PacerFor(pair));

    private WritePacer? PacerFor(EpochOverlays pair) => store.IsInPool
        ? new(WritePacer.DefaultWindowBytes, PacedFlushTime, () => FlushAsync(pair), tasks, time)
        : null;

    private async Task FlushAsync(EpochOverlays pair)
    {
        if (!await store.TryFlushAsync(pair))
        {
            // Not awaited, because requests wait for this flush.
            tasks.Own(flushFailedAsync(pair));
        }
    }

    private async Task DropUnusedAsync(Task before, Task<CheckpointBuffers> unused)
    {
        await ((Task)unused).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await (unused.IsCompletedSuccessfully ? DropAsync(before, await unused) : before);
    }

    private async Task DropAsync(Task before, CheckpointBuffers old)
    {
        await before.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Task.Yield();
        try
        {
            await store.DiscardAsync(old.Pair);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The checkpoint has already succeeded. The files take space until the next process removes them.
            errors.Report(
                ReplicationError.MakeEmpty, BlockStatus.IoError, $"the buffers of epoch {old.Pair.Epoch} cannot be removed: {e.Message}");
        }
    }

    private void RequireLength(EpochOverlays buffers)
    {
        if (buffers.Hidden.LengthBytes != lengthBytes || buffers.Active.LengthBytes != lengthBytes)
        {
            throw new ReplicationException(
                ReplicationFault.Mismatch,
                $"secondary disk {lengthBytes} bytes, hidden disk {buffers.Hidden.LengthBytes}, "
                + $"active disk {buffers.Active.LengthBytes}: they must be equal");
        }
    }

    private ReplicationException Failed(string message, Exception? inner) => new(
        ReplicationFault.Failed, message, errors.Report(ReplicationError.MakeEmpty, BlockStatus.IoError, message), inner);
}
