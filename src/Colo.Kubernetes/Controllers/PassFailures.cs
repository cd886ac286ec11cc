using System.Runtime.ExceptionServices;

namespace Colo.Kubernetes;

/// <summary>Lets a pass over many objects continue after the failure of one, and fail at its end. Thread-safe.</summary>
public sealed class PassFailures(CancellationToken token)
{
    private readonly Lock guard = new();
    private Exception? kept;

    /// <returns>The step's exception, or null.</returns>
    public async Task<Exception?> TryAsync(Func<Task> step)
    {
        try
        {
            await step();
            return null;
        }
        catch (Exception e) when (e is not OutOfMemoryException && !token.IsCancellationRequested)
        {
            Keep(e);
            return e;
        }
    }

    public void Try(Action step)
    {
        try
        {
            step();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Keep(e);
        }
    }

    /// <summary>Throws one of the failures. An answer of the API server never hides another exception, which may be a bug.</summary>
    public void ThrowIfAny()
    {
        lock (guard)
        {
            if (kept is not null)
            {
                ExceptionDispatchInfo.Throw(kept);
            }
        }
    }

    private void Keep(Exception failure)
    {
        lock (guard)
        {
            kept = kept is null or ApiException ? failure : kept;
        }
    }
}
