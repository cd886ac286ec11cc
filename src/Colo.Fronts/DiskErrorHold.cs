using Colo.Blocks;

namespace Colo.Fronts;

/// <summary>Holds back the errors of a primary's disk while a failover may cure them. Thread-safe.</summary>
/// <param name="mayFailOverAsync">Waits for the next read of the record. False if no secondary can take over. Must not throw.</param>
internal sealed class DiskErrorHold(Func<Task<bool>> mayFailOverAsync, TimeProvider time)
{
    /// <summary>How long an error is held back. A primary reports a disk that rejects writes after 10 seconds.</summary>
    private static readonly TimeSpan CureTimeout = TimeSpan.FromSeconds(30);

    /// <summary>After a vain wait, errors pass at once until there was none for this long. Otherwise each one would wait again.</summary>
    private static readonly TimeSpan ErrorMemory = TimeSpan.FromMinutes(1);

    /// <summary>Pause before a failed write is repeated. No failover comes if space returns, or if read repair cures the disk.</summary>
    private static readonly TimeSpan RepeatPause = TimeSpan.FromSeconds(1);

    /// <summary>After this long without an error, the repeated writes have succeeded. The next error gets a full wait again.</summary>
    private static readonly TimeSpan RepeatMemory = 5 * RepeatPause;

    private readonly Lock guard = new();
    private (PrimaryLink Link, Task<bool> IsCured, long LastErrorAt)? last;

    /// <summary>The last wait that ended in an error. One that outlived a repeated write does not count.</summary>
    private volatile Task<bool>? vain;

    public static bool Holds(BlockStatus status) => status is BlockStatus.IoError or BlockStatus.NoSpace;

    /// <summary>Pauses, and returns true if a failed write may be repeated on the same link.</summary>
    /// <remarks>That hides no loss: if a FUA write has lost earlier ones, the next flush still fails.</remarks>
    public async Task<bool> MayRepeatAsync(PrimaryLink failing, FrontRequest request)
    {
        if (!request.IsChange)
        {
            return false;
        }

        Task<bool> isCured = Wait(failing);
        bool hasEnded = await Task.WhenAny(isCured, Task.Delay(RepeatPause, time)) == isCured;
        vain = hasEnded ? isCured : vain;
        return !hasEnded;
    }

    /// <summary>
    /// Returns true if the link ended in time, so that the request is repeated. A flush is never repeated on the same link, because a
    /// second one can succeed although the first one lost data.
    /// </summary>
    public async Task<bool> IsCuredAsync(PrimaryLink failing)
    {
        Task<bool> isCured = Wait(failing);
        vain = isCured;
        return await isCured;
    }

    private Task<bool> Wait(PrimaryLink failing)
    {
        lock (guard)
        {
            Task<bool> isCured = last is { } known && known.Link == failing
                && time.GetElapsedTime(known.LastErrorAt) < (known.IsCured == vain ? ErrorMemory : RepeatMemory)
                && (!known.IsCured.IsCompleted || known.IsCured == vain)
                ? known.IsCured
                : WaitForCureAsync(failing);
            last = (failing, isCured, time.GetTimestamp());
            return isCured;
        }
    }

    private async Task<bool> WaitForCureAsync(PrimaryLink failing)
    {
        Task timeout = Task.Delay(CureTimeout, time);
        Task<bool> mayFailOver;
        do
        {
            mayFailOver = mayFailOverAsync();
            await Task.WhenAny(failing.Ended, timeout, mayFailOver);
        }
        while (!failing.HasEnded && !timeout.IsCompleted && await mayFailOver);

        return failing.HasEnded;
    }
}
