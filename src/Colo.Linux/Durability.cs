using System.Diagnostics;
using Colo.Blocks;

namespace Colo.Linux;

/// <summary>Group commit. Waiting flushes share one fdatasync, which starts after the last of them has arrived.</summary>
/// <remarks>
/// A failure is permanent. Linux reports a failed writeback once and then marks the page clean, so the next fdatasync would succeed
/// although data is lost. Therefore every later flush and FUA write fails until the file is reopened.
/// </remarks>
/// <param name="witness">The same file, opened separately. It still gets an error that a call on the descriptor has consumed.</param>
internal sealed class Durability(
    FileDescriptor descriptor, FileDescriptor witness, DiskCache cache, Func<BlockStatus> syncData, FlushNote? note = null)
{
    /// <summary>A flush that follows a failed one succeeds. The thread that has the error gets this time to report it.</summary>
    private static readonly TimeSpan LateErrorTime = TimeSpan.FromSeconds(1);

    private readonly Lock gate = new();

    /// <summary>The numbers of the running syncs and FUA writes, in order. Guarded by its own monitor.</summary>
    private readonly List<long> running = [];
    private volatile bool hasUnflushedChanges;
    private long changesFlushedAt;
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
        FlushNote.Flush? noted = note?.Begin();
        bool hasChanges = Interlocked.Exchange(ref hasUnflushedChanges, false);
        BlockStatus status = syncData();

        // If the failure is set by now, the file was truncated, or another call has reported the error.
        if (status == BlockStatus.IoError && Failure == BlockStatus.Ok)
        {
            cache.NoteFailedFlush();
        }

        noted?.End(hasLost: status != BlockStatus.Ok);
        return End(call, status, hasChanges);
    }

    /// <summary>Call this before and after each change, because a flush may begin while it runs.</summary>
    public void NoteChange()
    {
        // Skip a redundant store, so that the cache line stays shared between the writers.
        if (!hasUnflushedChanges)
        {
            hasUnflushedChanges = true;
        }
    }

    /// <summary>A file without recent changes has lost nothing with the disk's cache.</summary>
    public void OnCacheFailed()
    {
        lock (running)
        {
            if (hasUnflushedChanges || running.Count > 0
                || (changesFlushedAt != 0 && Stopwatch.GetElapsedTime(changesFlushedAt) < LateErrorTime))
            {
                Fail();
            }
        }
    }

    /// <summary>Written data may be lost, although no sync of this file has reported that.</summary>
    public void Fail()
    {
        note?.SetFailed();
        Interlocked.CompareExchange(ref failure, (int)BlockStatus.IoError, (int)BlockStatus.Ok);
    }

    /// <param name="uncached">The same file with O_DIRECT, if the write is aligned for that.</param>
    public BlockStatus WriteThrough(long offsetBytes, ReadOnlySpan<byte> source, FileDescriptor? uncached = null)
    {
        if (Failure != BlockStatus.Ok)
        {
            return Failure;
        }

        long call = Begin();
        FlushNote.Flush? noted = note?.Begin();

        // A disk whose sectors are larger than a page rejects the direct write.
        BlockStatus status = uncached?.WriteThrough(offsetBytes, source) is { } direct and not BlockStatus.InvalidArgument
            ? direct
            : descriptor.WriteThrough(offsetBytes, source);
        if (status == BlockStatus.Ok)
        {
            noted?.End(hasLost: false);
            return End(call, status, hasChanges: true);
        }

        // A write to a part of an unreadable block also returns EIO. If the same write succeeds without a sync, the sync has failed.
        if (status == BlockStatus.IoError && descriptor.Write(offsetBytes, source) == BlockStatus.Ok)
        {
            cache.NoteFailedFlush();
        }

        // Either the write was rejected (nothing is lost), or its sync failed (earlier pages may be lost). Both can return ENOSPC.
        bool hasLost = status == BlockStatus.IoError || witness.SyncAll() != BlockStatus.Ok;
        noted?.End(hasLost);
        End(call, hasLost ? status : BlockStatus.Ok, hasChanges: false);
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
    private BlockStatus End(long call, BlockStatus status, bool hasChanges)
    {
        Interlocked.CompareExchange(ref failure, (int)status, (int)BlockStatus.Ok);
        cache.WaitForErrors();
        lock (running)
        {
            changesFlushedAt = hasChanges ? Stopwatch.GetTimestamp() : changesFlushedAt;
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
