namespace Colo.Contracts;

/// <summary>One count of a semaphore, which it releases when it is disposed.</summary>
public readonly struct SemaphoreHold(SemaphoreSlim semaphore) : IDisposable
{
    public static async ValueTask<SemaphoreHold> TakeAsync(SemaphoreSlim semaphore, CancellationToken token)
    {
        await semaphore.WaitAsync(token);
        return new(semaphore);
    }

    public void Dispose() => semaphore.Release();
}
