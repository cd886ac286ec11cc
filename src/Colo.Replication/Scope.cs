using System.Runtime.CompilerServices;

namespace Colo.Replication;

/// <summary>Leaves a gate or releases a semaphore at the end of a <c>using</c> block.</summary>
internal readonly struct Scope(object owner, Action<object> leave) : IDisposable
{
    public void Dispose() => leave(owner);
}

internal static class Scopes
{
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public static async ValueTask<Scope> LockAsync(this SemaphoreSlim mutex, CancellationToken token = default)
    {
        await mutex.WaitAsync(token);
        return new(mutex, static owner => ((SemaphoreSlim)owner).Release());
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public static async ValueTask<Scope> EnterScopeAsync(this RequestGate gate)
    {
        await gate.EnterAsync();
        return new(gate, static owner => ((RequestGate)owner).Exit());
    }

    public static Scope HoldScope(this RequestGate gate)
    {
        gate.Hold();
        return new(gate, static owner => ((RequestGate)owner).Release());
    }
}
