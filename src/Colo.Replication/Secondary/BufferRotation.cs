using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Creates the next checkpoint buffers in advance and deletes the old ones in the background, so that a checkpoint takes constant time. It
/// owns all buffers that are not in use.
/// </summary>
internal sealed class BufferRotation(IEpochStore store, long lengthBytes, ErrorLatch errors)
{
    private long nextEpoch = 1;
    private Task<CheckpointBuffers>? prepared;
    private Task dropping = Task.CompletedTask;
    private bool isClosed;

    /// <summary>Reads the epoch record and reopens its buffers. They are null if they are missing or the phase does not use them.</summary>
    public async ValueTask<(EpochRecord Record, CheckpointBuffers? Adopted)> OpenAsync()
    {
        EpochRecord record = await store.ReadAsync();
        nextEpoch = record.Epoch + 1;
        bool counts = record.Phase is EpochPhase.Replicating or EpochPhase.Committing or EpochPhase.FillingOverOlder;
        EpochOverlays? pair = await store.OpenAsync(counts ? record.Epoch : 0);
        CheckpointBuffers? adopted = pair is null ? null : await CheckpointBuffers.AdoptAsync(pair);
        if (adopted is not null)
        {
            RequireLength(adopted);
        }

        // Prepare only after the adoption has succeeded. Otherwise a background task would create files during the next attempt.
        if (adopted is not null && record.Phase is EpochPhase.Replicating or EpochPhase.FillingOverOlder)
        {
            prepared = PrepareAsync(nextEpoch);
        }

        return (record, adopted);
    }

    /// <summary>Waits for the next empty buffers. A failure is latched as <see cref="ReplicationError.MakeEmpty"/>.</summary>
    public async ValueTask<CheckpointBuffers> TakeAsync()
    {
        RequireOpen();
        if (prepared is null or { IsFaulted: true })
        {
            // Retry, because deleting the previous buffers may have freed space.
            prepared = PrepareAsync(nextEpoch);
        }

        try
        {
            CheckpointBuffers fresh = await prepared;
            RequireLength(fresh);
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

    /// <param name="taken">The new buffers that the record names. The caller owns them afterwards. Null keeps the current ones.</param>
    /// <exception cref="ReplicationException">The record was not stored, and the error is latched. The next attempt uses the same buffers,
    /// unless their files are gone.</exception>
    public async ValueTask CommitAsync(EpochRecord record, CheckpointBuffers? taken)
    {
        RequireOpen();
        try
        {
            await store.CommitAsync(record);
        }
        catch (FileNotFoundException e) when (taken is not null)
        {
            // Skip this epoch number. Files that now have its names are not ours to overwrite.
            (prepared, nextEpoch) = (null, taken.Pair.Epoch + 1);
            await CloseAsync(taken);
            throw Failed($"epoch {record.Epoch} cannot begin: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw Failed($"epoch {record.Epoch} ({record.Phase}) cannot be recorded: {e.Message}", e);
        }

        if (taken is not null)
        {
            prepared = null;
            nextEpoch = taken.Pair.Epoch + 1;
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
        if (old is not null)
        {
            dropping = DropAsync(dropping, old);
        }
    }

    public void DropAndPrepare(CheckpointBuffers? old, long epoch)
    {
        Drop(old);
        nextEpoch = epoch;
        prepared = PrepareAsync(epoch);
    }

    /// <summary>Closes what is open; the files stay for the next process to adopt or remove.</summary>
    public async ValueTask DisposeAsync(CheckpointBuffers? inUse)
    {
        isClosed = true;
        await dropping.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (prepared is not null)
        {
            await ((Task)prepared).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (prepared.IsCompletedSuccessfully)
            {
                await CloseAsync(await prepared);
            }
        }

        if (inUse is not null)
        {
            await CloseAsync(inUse);
        }
    }

    /// <summary>After the close, the files belong to the next replica that opens them.</summary>
    private void RequireOpen()
    {
        if (isClosed)
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the replica is closed");
        }
    }

    private static async ValueTask CloseAsync(CheckpointBuffers buffers)
    {
        await buffers.Hidden.DisposeAsync();
        await buffers.Active.DisposeAsync();
    }

    private Task<CheckpointBuffers> PrepareAsync(long epoch) =>
        Task.Run(async () => CheckpointBuffers.Fresh(await store.PrepareAsync(epoch)));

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

    private void RequireLength(CheckpointBuffers buffers)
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
