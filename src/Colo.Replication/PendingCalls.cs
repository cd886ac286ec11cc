using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Tracks pending calls to a disk, to detect that it hangs. It allocates, so use it only for calls that wait anyway.</summary>
internal sealed class PendingCalls(TimeProvider time)
{
    /// <summary>Allows for a busy disk. It is longer than the peer timeout, because a failover interrupts the guest.</summary>
    public static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(10);

    /// <summary>A disk call that takes longer may be hung.</summary>
    public static readonly TimeSpan SlowDiskCall = TimeSpan.FromSeconds(1);

    private readonly Lock gate = new();

    /// <summary>Start timestamps, oldest first.</summary>
    private readonly LinkedList<long> begun = [];

    public async ValueTask<BlockStatus> WaitAsync(ValueTask<BlockStatus> call)
    {
        using Call pending = Begin();
        return await call;
    }

    public Call Begin()
    {
        LinkedListNode<long> entry = new(time.GetTimestamp());
        lock (gate)
        {
            begun.AddLast(entry);
        }

        return new(this, entry);
    }

    public long? Oldest()
    {
        lock (gate)
        {
            return begun.First?.Value;
        }
    }

    public readonly struct Call(PendingCalls owner, LinkedListNode<long> entry) : IDisposable
    {
        public void Dispose()
        {
            lock (owner.gate)
            {
                owner.begun.Remove(entry);
            }
        }
    }
}
