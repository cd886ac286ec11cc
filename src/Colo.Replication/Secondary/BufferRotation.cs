using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Has the next pair of buffers ready before it is needed, and drops the old one behind the checkpoint's back: what makes a checkpoint
/// O(1). Owns every pair that is not in use.
/// </summary>
internal sealed class BufferRotation(IEpochStore store, long lengthBytes, ErrorLatch errors)
{
    private long nextEpoch = 1;
    private Task<CheckpointBuffers>? prepared;
    private Task dropping = Task.CompletedTask;
    private bool isClosed;

    /// <summary>The record, and the pair it names, adopted; null where that pair is not there or does not count.</summary>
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

        // Not before the pair in use was adopted: if that fails, nothing may go on making files beside the next try.
        if (adopted is not null && record.Phase is EpochPhase.Replicating or EpochPhase.FillingOverOlder)
        {
            prepared = PrepareAsync(nextEpoch);
        }

        return (record, adopted);
    }

    /// <summary>The next pair, fresh; waits where it is not ready yet. Error 6 is latched where it cannot be made.</summary>
    public async ValueTask<CheckpointBuffers> TakeAsync()
    {
        RequireOpen();
        if (prepared is null or { IsFaulted: true })
        {
            // There may have been no room for it before the former pair was removed.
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
            throw Failed($"fresh buffers cannot be made: {e.Message}", e);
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

    /// <param name="record">From now on the one that a restart finds.</param>
    /// <param name="taken">The fresh pair that it names and that the caller owns from now on; null where it names the present one.</param>
    /// <exception cref="ReplicationException">it was not recorded; error 6 is latched. The pair is still the next one, unless its files are
    /// gone: then the next one is made anew.</exception>
    public async ValueTask CommitAsync(EpochRecord record, CheckpointBuffers? taken)
    {
        RequireOpen();
        try
        {
            await store.CommitAsync(record);
        }
        catch (FileNotFoundException e) when (taken is not null)
        {
            // Under another number: whatever has the old names now is not ours to overwrite.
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

    /// <summary>As <see cref="CommitAsync"/> of the present pair; false where it was not recorded.</summary>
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

    /// <summary>The next process, or the next opening in this one, has the files from here on.</summary>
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
            // Its space stays taken until the next process removes it: not a reason to fail a checkpoint that has happened.
            errors.Report(ReplicationError.MakeEmpty, BlockStatus.IoError, $"the buffers of epoch {old.Pair.Epoch} cannot be removed: {e.Message}");
        }
    }

    private void RequireLength(CheckpointBuffers buffers)
    {
        if (buffers.Hidden.LengthBytes != lengthBytes || buffers.Active.LengthBytes != lengthBytes)
        {
            throw new ReplicationException(
                ReplicationFault.Mismatch,
                $"secondary disk {lengthBytes} bytes, hidden disk {buffers.Hidden.LengthBytes}, active disk {buffers.Active.LengthBytes}: they must be equal");
        }
    }

    private ReplicationException Failed(string message, Exception? inner) => new(
        ReplicationFault.Failed, message, errors.Report(ReplicationError.MakeEmpty, BlockStatus.IoError, message), inner);
}
