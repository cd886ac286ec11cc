using Colo.Blocks;

namespace Colo.Linux;

/// <summary>Group commit. Waiting flushes share one fdatasync, which starts after the last of them has arrived.</summary>
/// <remarks>
/// A failure is permanent. Linux reports a failed writeback once and then marks the page clean, so the next fdatasync would succeed
/// although data is lost. Therefore every later flush and FUA write fails until the file is reopened.
/// </remarks>
/// <param name="witness">The same file, opened separately. It still gets an error that a call on the descriptor has consumed.</param>
internal sealed class Durability(
    FileDescriptor descriptor, FileDescriptor witness, Func<BlockStatus> syncData, FlushNote? slowFlush = null)
{
    private readonly Lock gate = new();

    /// <summary>The numbers of the running syncs and FUA writes, in order. Guarded by its own monitor.</summary>
    private readonly List<long> running = [];
    private long begun;
    private IoRequest? waiting;
    private bool active;
    private int failure;

    public BlockStatus Failure => (BlockStatus)Volatile.Read(ref failure);

    /// <summary>Joins the next group. Returns true if the caller must schedule <see cref="RunGroups"/>.</summary>
    public bool Join(IoRequest flush)
    {
        lock (gate)
        {
            flush.Next = waiting;
            waiting = flush;
            bool leads = !active;
            active = true;
            return leads;
        }
    }

    public void RunGroups()
    {
        while (TakeGroup() is { } group)
        {
            CompleteAll(group, Sync());
        }
    }

    /// <summary>Fails the waiting flushes, because the file is closing.</summary>
    public void Abandon()
    {
        while (TakeGroup() is { } group)
        {
            CompleteAll(group, BlockStatus.Shutdown);
        }
    }

    public BlockStatus Sync()
    {
        if (Failure != BlockStatus.Ok)
        {
            return Failure;
        }

        long call = Begin();
        FlushNote.Flush? noted = slowFlush?.Begin();
        BlockStatus status = syncData();
        noted?.End(hasLost: status != BlockStatus.Ok);
        return End(call, status);
    }

    public BlockStatus WriteThrough(long offsetBytes, ReadOnlySpan<byte> source)
    {
        if (Failure != BlockStatus.Ok)
        {
            return Failure;
        }

        long call = Begin();
        FlushNote.Flush? noted = slowFlush?.Begin();
        BlockStatus status = descriptor.WriteThrough(offsetBytes, source);
        if (status == BlockStatus.Ok)
        {
            noted?.End(hasLost: false);
            return End(call, status);
        }

        // Either the write was rejected (nothing is lost), or its sync failed (earlier pages may be lost). Both can return ENOSPC.
        bool hasLost = status == BlockStatus.IoError || witness.SyncData() != BlockStatus.Ok;
        noted?.End(hasLost);
        End(call, hasLost ? status : BlockStatus.Ok);
        return status;
    }

    private long Begin()
    {
        lock (running)
        {
            running.Add(++begun);
            return begun;
        }
    }

    /// <summary>Linux gives an error to only one of several concurrent calls. So a call succeeds only after the others have.</summary>
    private BlockStatus End(long call, BlockStatus status)
    {
        Interlocked.CompareExchange(ref failure, (int)status, (int)BlockStatus.Ok);
        lock (running)
        {
            running.Remove(call);
            Monitor.PulseAll(running);
            long lastConcurrent = begun;
            while (Failure == BlockStatus.Ok && running.Count > 0 && running[0] <= lastConcurrent)
            {
                Monitor.Wait(running);
            }
        }

        return Failure;
    }

    private IoRequest? TakeGroup()
    {
        lock (gate)
        {
            IoRequest? group = waiting;
            waiting = null;
            active = group is not null;
            return group;
        }
    }

    private static void CompleteAll(IoRequest group, BlockStatus status)
    {
        for (IoRequest? flush = group; flush is not null;)
        {
            IoRequest completed = flush;
            flush = completed.Next;
            completed.Next = null;
            completed.Complete(status);
        }
    }
}
