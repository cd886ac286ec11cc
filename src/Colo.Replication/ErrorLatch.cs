using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Reports every error to the observer, and keeps the first one until a checkpoint clears it.</summary>
internal sealed class ErrorLatch(TimeProvider time, IReplicationObserver observer)
{
    private LatchedError? first;

    public LatchedError? First => Volatile.Read(ref first);

    public LatchedError Report(ReplicationError number, BlockStatus status, string message)
    {
        LatchedError error = new(number, status, message, time.GetUtcNow());
        LatchedError? earlier = Interlocked.CompareExchange(ref first, error, null);
        observer.ErrorReported(error, latched: earlier is null);
        return earlier ?? error;
    }

    /// <summary>Clears the error that was latched before a checkpoint began. A later error belongs to the new epoch and stays.</summary>
    public void ClearIf(LatchedError? before)
    {
        if (before is not null)
        {
            Interlocked.CompareExchange(ref first, null, before);
        }
    }
}
