namespace Colo.Agent.Volumes;

/// <summary>Limits the requests that guests cause at the API server by naming volumes that do not exist.</summary>
internal sealed class LookupTurns(TimeProvider time)
{
    /// <summary>A certificate has one subject. So its guest fills only one queue, and delays few other volumes.</summary>
    private const int Queues = 8;

    /// <summary>Allows 16 failed lookups a second in all queues together.</summary>
    public static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(500);

    /// <summary>The limits of handshakes bound the length of each queue and the time in it.</summary>
    private readonly SemaphoreSlim[] turns = [.. Enumerable.Range(0, Queues).Select(_ => new SemaphoreSlim(1))];

    /// <summary>Runs one lookup of a subject at a time. If it throws, the next one starts after a pause.</summary>
    public async Task<T> RunAsync<T>(string subject, Func<Task<T>> lookup, CancellationToken token)
    {
        SemaphoreSlim turn = turns[(uint)StringComparer.Ordinal.GetHashCode(subject) % Queues];
        await turn.WaitAsync(token);
        try
        {
            T found = await lookup();
            turn.Release();
            return found;
        }
        catch
        {
            _ = ReleaseLaterAsync(turn);
            throw;
        }
    }

    private async Task ReleaseLaterAsync(SemaphoreSlim turn)
    {
        await Task.Delay(PauseAfterFailure, time);
        turn.Release();
    }
}
