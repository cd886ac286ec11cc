namespace Colo.Nbd.Wire;

/// <summary>Starts and synchronises connection threads. The simulator overrides it to control the schedule.</summary>
internal class ConnectionThreads
{
    public static ConnectionThreads System { get; } = new();

    public virtual void Start(string name, Action run) => new Thread(() => run()) { IsBackground = true, Name = name }.Start();

    /// <summary>The caller holds <paramref name="gate"/> and must check its condition again afterwards.</summary>
    public virtual void Wait(object gate) => Monitor.Wait(gate);

    public virtual void PulseAll(object gate) => Monitor.PulseAll(gate);

    /// <summary>Blocks the calling connection thread.</summary>
    public virtual T Await<T>(Task<T> task) => task.GetAwaiter().GetResult();
}
