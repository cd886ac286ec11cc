using Colo.Blocks;

namespace Colo.Nbd.Wire;

/// <summary>Starts and synchronises connection threads. The simulator overrides it to control the schedule.</summary>
internal class ConnectionThreads
{
    public static ConnectionThreads System { get; } = new();

    /// <summary>Does not wait during a shortage, so that a flood of connections cannot end the process.</summary>
    /// <exception cref="IOException">No thread can be started.</exception>
    public virtual void Start(string name, Action run) => _ = BackgroundThread.TryStart(name, () => run())
        ?? throw new IOException("no thread can be started. The process has reached a limit of open files, processes or memory");

    /// <summary>The caller holds <paramref name="gate"/> and must check its condition again afterwards.</summary>
    public virtual void Wait(object gate) => Monitor.Wait(gate);

    public virtual void PulseAll(object gate) => Monitor.PulseAll(gate);

    /// <summary>Blocks the calling connection thread.</summary>
    public virtual T Await<T>(Task<T> task) => task.GetAwaiter().GetResult();
}
