using Colo.Nbd.Wire;

namespace Colo.Simulation.Engine;

/// <summary>
/// A thread of an NBD connection that runs only when the engine resumes it. The engine waits until the fiber blocks or ends.
/// </summary>
internal sealed class Fiber
{
    [ThreadStatic]
    private static Fiber? current;

    private readonly SimProcess owner;
    private readonly Turn mine = new();
    private readonly Turn engines = new();
    private bool resumes;

    private Fiber(SimProcess owner) => this.owner = owner;

    public bool HasEnded { get; private set; }

    /// <summary>The fiber of the calling thread. Null on the pool's thread.</summary>
    public static Fiber? Current => current;

    public static Fiber Start(SimProcess owner, string name, Action run)
    {
        Fiber fiber = new(owner);
        new Thread(() => fiber.Run(run), maxStackSize: 512 << 10) { IsBackground = true, Name = name }.Start();
        fiber.ResumeSoon();
        return fiber;
    }

    /// <summary>Blocks the calling fiber until the task is complete.</summary>
    public static T Await<T>(Task<T> task)
    {
        Fiber fiber = Current ?? throw new InvalidOperationException("the pool's thread must not block");
        if (!task.IsCompleted)
        {
            task.GetAwaiter().UnsafeOnCompleted(fiber.ResumeSoon);
            while (!task.IsCompleted)
            {
                fiber.Wait();
            }
        }

        return task.GetAwaiter().GetResult();
    }

    /// <summary>Yields to the engine until <see cref="ResumeSoon"/> is called.</summary>
    /// <exception cref="ProcessKilledException">The process was killed.</exception>
    public void Wait()
    {
        engines.Release();
        mine.Wait();
        ThrowIfKilled();
    }

    public void ThrowIfKilled()
    {
        if (owner.IsDead)
        {
            throw new ProcessKilledException();
        }
    }

    /// <summary>Schedules the fiber at the current time. Repeated calls resume it once.</summary>
    public void ResumeSoon()
    {
        if (resumes || HasEnded)
        {
            return;
        }

        resumes = true;
        owner.Engine.Soon(() =>
        {
            resumes = false;
            if (!HasEnded)
            {
                mine.Release();
                engines.Wait();
            }
        });
    }

    private void Run(Action run)
    {
        mine.Wait();
        current = this;
        try
        {
            if (!owner.IsDead)
            {
                run();
            }
        }
        catch (Exception e) when (e is not ProcessKilledException)
        {
            owner.Engine.Fail(new InvalidOperationException($"a thread of {owner} ended with {e.GetType().Name}: {e.Message}", e));
        }
        catch (ProcessKilledException)
        {
            // The threads of a killed process end this way.
        }

        HasEnded = true;
        owner.Ended(this);
        engines.Release();
    }
}

/// <summary>Unwinds the threads of a killed process. It is an IOException, so the product treats it as an I/O error.</summary>
internal sealed class ProcessKilledException() : IOException("the process was killed");

internal sealed class SimThreads(SimProcess process) : ConnectionThreads
{
    private readonly Dictionary<object, List<Fiber>> waiting = new(ReferenceEqualityComparer.Instance);

    public override void Start(string name, Action run) => process.Begin(name, run);

    public override void Wait(object gate)
    {
        Fiber fiber = Fiber.Current ?? throw new InvalidOperationException("the pool's thread must not block");
        if (!waiting.TryGetValue(gate, out List<Fiber>? fibers))
        {
            waiting[gate] = fibers = [];
        }

        fibers.Add(fiber);

        // Like Monitor.Wait, this releases a lock that was entered several times.
        int depth = 0;
        for (; Monitor.IsEntered(gate); depth++)
        {
            Monitor.Exit(gate);
        }

        try
        {
            fiber.Wait();
        }
        finally
        {
            for (; depth > 0; depth--)
            {
                Monitor.Enter(gate);
            }
        }
    }

    public override T Await<T>(Task<T> task) => Fiber.Await(task);

    public override void PulseAll(object gate)
    {
        if (waiting.Remove(gate, out List<Fiber>? fibers))
        {
            foreach (Fiber fiber in fibers)
            {
                fiber.ResumeSoon();
            }
        }
    }
}
