using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Counts requests in flight, and can hold new ones until those have drained. Checkpoint, attach and failover use it. Holds nest. No
/// request enters after <see cref="Hold"/> has returned.
/// </summary>
internal sealed class RequestGate
{
    private const long HeldBit = 1L << 40;

    private readonly Lock gate = new();
    private TaskCompletionSource drained = Completed();
    private TaskCompletionSource opened = Completed();
    private int holds;
    private long word;

    /// <summary>Returns false while the gate is held. After true, the caller must call <see cref="Exit"/>.</summary>
    public bool TryEnter()
    {
        if ((Interlocked.Increment(ref word) & HeldBit) == 0)
        {
            return true;
        }

        Exit();
        return false;
    }

    /// <summary>Completes when a failed <see cref="TryEnter"/> can be retried.</summary>
    public Task Opened => Volatile.Read(ref opened).Task;

    public async ValueTask EnterAsync()
    {
        while (!TryEnter())
        {
            await Opened;
        }
    }

    public void Exit()
    {
        if (Interlocked.Decrement(ref word) == HeldBit)
        {
            EndDrain();
        }
    }

    public void Hold()
    {
        lock (gate)
        {
            if (holds++ == 0)
            {
                // Publish both tasks before the bit, so that a request that sees the bit finds the right task to await.
                Volatile.Write(ref opened, Pending());
                Volatile.Write(ref drained, Pending());
                Interlocked.Or(ref word, HeldBit);
            }
        }
    }

    /// <summary>Completes when no request is in flight. The caller must hold the gate.</summary>
    public Task DrainAsync()
    {
        TaskCompletionSource ends = Volatile.Read(ref drained);
        if (Volatile.Read(ref word) == HeldBit)
        {
            ends.TrySetResult();
        }

        return ends.Task;
    }

    public void Release()
    {
        lock (gate)
        {
            Invariant.Assert(holds > 0, "each hold of the guest's requests is released once");
            if (--holds == 0)
            {
                Interlocked.And(ref word, ~HeldBit);
                opened.TrySetResult();
            }
        }
    }

    /// <summary>
    /// The last request has left a held gate. This thread may have been interrupted since, and the gate released and held again meanwhile.
    /// Under the lock neither happens, so the count that is read here belongs to the drain that is completed.
    /// </summary>
    private void EndDrain()
    {
        lock (gate)
        {
            if (Volatile.Read(ref word) == HeldBit)
            {
                drained.TrySetResult();
            }
        }
    }

    private static TaskCompletionSource Pending() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static TaskCompletionSource Completed()
    {
        TaskCompletionSource source = new();
        source.SetResult();
        return source;
    }
}
