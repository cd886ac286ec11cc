namespace Colo.Simulation.Engine;

/// <summary>The clock of one process. Its timers end with the process.</summary>
internal sealed class SimTime(SimProcess process) : TimeProvider
{
    private static readonly DateTimeOffset Beginning = new(2030, 1, 1, 0, 0, 0, TimeSpan.Zero);

    /// <summary>Offset of the wall clock. The monotonic clock is not affected.</summary>
    public TimeSpan Skew { get; set; }

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    // Starts at one, because some code uses zero for "never".
    public override long GetTimestamp() => process.Engine.Now + 1;

    public override DateTimeOffset GetUtcNow() => Beginning + process.Engine.Elapsed + Skew;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        Timer timer = new(process, callback, state);
        timer.Change(dueTime, period);
        return timer;
    }

    /// <summary>Never completes if the process dies first.</summary>
    public Task DelayAsync(TimeSpan delay)
    {
        TaskCompletionSource due = new();
        process.Engine.After(delay, () => process.Do(due.SetResult));
        return due.Task;
    }

    private sealed class Timer(SimProcess process, TimerCallback callback, object? state) : ITimer
    {
        private long version;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            long mine = ++version;
            if (dueTime >= TimeSpan.Zero)
            {
                process.Engine.After(dueTime, () => Fire(mine, period));
            }

            return true;
        }

        public void Dispose() => version++;

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        private void Fire(long mine, TimeSpan period)
        {
            if (mine != version)
            {
                return;
            }

            if (process.IsDead)
            {
                process.Engine.Keep(this);
                return;
            }

            if (period > TimeSpan.Zero)
            {
                process.Engine.After(period, () => Fire(mine, period));
            }

            // The callback runs on the thread pool, as with a system timer.
            process.Do(() => ThreadPool.UnsafeQueueUserWorkItem(
                static due => due.Run(), new Due(this, mine), preferLocal: false));
        }

        private sealed record Due(Timer Timer, long Version)
        {
            public void Run()
            {
                if (Timer.version == Version)
                {
                    Timer.Callback();
                }
            }
        }

        private void Callback() => callback(state);
    }
}
