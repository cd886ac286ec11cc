namespace Colo.Nbd.Wire;

/// <summary>
/// Runs the checks of many sockets on one thread. Waking a thread for each socket would cost far more than its check. The thread is
/// not the pool's, so that a busy pool cannot delay it. It ends when no check is left.
/// </summary>
internal sealed class PeriodicChecks(string threadName, TimeSpan interval)
{
    private readonly object gate = new();
    private readonly HashSet<Registration> registrations = [];
    private bool isRunning;

    /// <param name="check">Must not throw. It may run once more after the result is disposed.</param>
    /// <exception cref="IOException">No thread can be started.</exception>
    public IDisposable Add(Action check)
    {
        lock (gate)
        {
            if (!isRunning)
            {
                ConnectionThreads.System.Start(threadName, Run);
                isRunning = true;
            }

            Registration registration = new(this, check);
            registrations.Add(registration);
            return registration;
        }
    }

    private void Run()
    {
        while (WaitForRound() is { Length: > 0 } round)
        {
            foreach (Registration registration in round)
            {
                registration.Check();
            }
        }
    }

    private Registration[] WaitForRound()
    {
        lock (gate)
        {
            Monitor.Wait(gate, interval);
            isRunning = registrations.Count > 0;
            return [.. registrations];
        }
    }

    private sealed class Registration(PeriodicChecks owner, Action check) : IDisposable
    {
        public void Check() => check();

        public void Dispose()
        {
            lock (owner.gate)
            {
                owner.registrations.Remove(this);
            }
        }
    }
}
