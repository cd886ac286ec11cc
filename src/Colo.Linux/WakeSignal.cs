using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// A condition variable on a futex, for threads that wait once for each request. Monitor.Pulse wakes a thread while several locks are
/// held, so that thread often blocks again at once.
/// </summary>
public sealed unsafe class WakeSignal
{
    private readonly int[] version = GC.AllocateArray<int>(1, pinned: true);
    private int sleepers;

    /// <summary>Releases the lock while it waits. It may return early, so the caller must check its condition again.</summary>
    /// <param name="held">The lock that guards the condition.</param>
    /// <returns>False if the timeout has passed.</returns>
    public bool Wait(Lock held, TimeSpan? timeout = null)
    {
        (long seconds, long ticks) = Math.DivRem(timeout?.Ticks ?? 0, TimeSpan.TicksPerSecond);
        long* timespec = stackalloc long[] { seconds, ticks * TimeSpan.NanosecondsPerTick };
        Interlocked.Increment(ref sleepers);
        int seen = Volatile.Read(ref version[0]);
        held.Exit();
        bool hasTimedOut = Futex(Constants.FUTEX_WAIT_PRIVATE, seen, timeout is null ? null : timespec) < 0
            && Marshal.GetLastPInvokeError() == Errno.ETIMEDOUT;
        Interlocked.Decrement(ref sleepers);
        held.Enter();
        return !hasTimedOut;
    }

    /// <summary>Call this after changing the condition under its lock, and preferably after releasing that lock.</summary>
    public void Wake(int threads = 1)
    {
        if (Volatile.Read(ref sleepers) > 0)
        {
            Interlocked.Increment(ref version[0]);
            _ = Futex(Constants.FUTEX_WAKE_PRIVATE, threads, null);
        }
    }

    private nint Futex(int operation, int value, long* timespec)
    {
        fixed (int* word = version)
        {
            return Libc.Syscall(Constants.SYS_futex, (nint)word, operation, value, (nint)timespec, 0);
        }
    }
}
