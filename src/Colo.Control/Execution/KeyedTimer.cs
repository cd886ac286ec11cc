namespace Colo.Control;

/// <summary>Named durations by a monotonic clock. A timer either runs from its start, or adds up steps. Not thread-safe.</summary>
internal sealed class KeyedTimer<TKey>(TimeProvider time)
    where TKey : notnull
{
    private readonly Dictionary<TKey, (long At, object? Subject, TimeSpan Sum)> timers = [];

    public IEnumerable<TKey> Keys => timers.Keys;

    /// <summary>Time since the start or the last step. Null: the timer is stopped.</summary>
    public TimeSpan? Elapsed(TKey key) => timers.ContainsKey(key) ? time.GetElapsedTime(timers[key].At) : null;

    public object? Subject(TKey key) => timers.GetValueOrDefault(key).Subject;

    public TimeSpan Sum(TKey key) => timers.GetValueOrDefault(key).Sum;

    /// <summary>Returns how long a condition has held without a break, for the same subject.</summary>
    public TimeSpan Measure(TKey key, bool holds, object? subject = null)
    {
        if (!holds)
        {
            Stop(key);
        }
        else if (Equals(Subject(key), subject) && Elapsed(key) is { } elapsed)
        {
            return elapsed;
        }
        else
        {
            Start(key, subject);
        }

        return TimeSpan.Zero;
    }

    public void Start(TKey key, object? subject = null) => timers[key] = (time.GetTimestamp(), subject, default);

    /// <summary>Adds the time since the last step to the sum, up to a limit. Returns the sum.</summary>
    public TimeSpan Step(TKey key, TimeSpan atMost)
    {
        TimeSpan step = Elapsed(key) ?? default;
        timers[key] = (time.GetTimestamp(), null, Sum(key) + (step < atMost ? step : atMost));
        return Sum(key);
    }

    /// <summary>Leaves the time since the start of another timer out, if both run.</summary>
    public void Skip(TKey key, TKey pause)
    {
        if (timers.ContainsKey(key) && timers.ContainsKey(pause))
        {
            timers[key] = timers[key] with { At = time.GetTimestamp() - Math.Max(timers[pause].At - timers[key].At, 0) };
        }
    }

    /// <summary>Continues a running timer for another subject.</summary>
    public void Transfer(TKey key, object subject) => timers[key] = timers[key] with { Subject = subject };

    public void Stop(TKey key) => timers.Remove(key);

    public void StopAll(Func<TKey, bool> matches) => timers.Keys.Where(matches).ToList().ForEach(Stop);
}
