namespace Colo.Interleaving.Tests;

/// <summary>
/// Repeats a scenario with every order of its threads' steps, up to a number of preemptions. Most races need two.
/// </summary>
internal sealed class Interleavings
{
    [ThreadStatic]
    private static LogicalThread? current;

    private readonly int maxPreemptions;

    /// <summary>The decision at each point of the present run: the option taken, and how many there were.</summary>
    private readonly List<(int Taken, int Options)> decisions = [];
    private readonly List<string> steps = [];
    private readonly SemaphoreSlim ended = new(0);
    private LogicalThread[] threads = [];
    private int position;
    private int preemptions;
    private Exception? failure;

    private Interleavings(int maxPreemptions) => this.maxPreemptions = maxPreemptions;

    /// <summary>Runs the threads that <paramref name="scenario"/> makes, with fresh state each time. Returns the number of runs.</summary>
    /// <exception cref="InterleavingException">a thread failed, or all of them wait for ever.</exception>
    public static int Explore(int maxPreemptions, Func<Func<Task>[]> scenario)
    {
        Interleavings all = new(maxPreemptions);
        int runs = 0;
        do
        {
            all.Run(scenario());
            runs++;
        }
        while (all.MoveToNext());
        foreach (LogicalThread thread in all.threads)
        {
            thread.End();
        }

        return runs;
    }

    /// <summary>A preemption point.</summary>
    public static void Point() => Wait(null);

    /// <summary>Other threads go on until the condition is true.</summary>
    public static void Wait(Func<bool>? condition)
    {
        if (current is { } thread)
        {
            thread.Condition = condition;
            thread.Owner.Switch(thread);
        }
    }

    private void Run(Func<Task>[] bodies)
    {
        (position, preemptions) = (0, 0);
        steps.Clear();
        if (threads.Length == 0)
        {
            threads = [.. bodies.Select((_, index) => new LogicalThread(this, index))];
        }

        foreach ((LogicalThread thread, Func<Task> body) in threads.Zip(bodies))
        {
            thread.Prepare(body);
        }

        Continue(threads[Choose([.. threads])]);
        ended.Wait();
        if (failure is not null)
        {
            // The other threads of this run stay blocked, because they cannot be stopped cleanly.
            throw new InterleavingException($"{failure.Message}\nin this order of threads: {string.Join(' ', steps)}", failure);
        }
    }

    /// <summary>The next order in depth-first order; false after the last.</summary>
    private bool MoveToNext()
    {
        while (decisions is [.., var (taken, options)])
        {
            decisions.RemoveAt(decisions.Count - 1);
            if (taken + 1 < options)
            {
                decisions.Add((taken + 1, options));
                return true;
            }
        }

        return false;
    }

    /// <summary>The running thread calls this to choose the next one.</summary>
    private void Switch(LogicalThread from)
    {
        List<LogicalThread> ready = [.. threads.Where(thread => thread.IsReady)];
        bool canGoOn = ready.Remove(from);
        if (canGoOn)
        {
            ready.Insert(0, from);
        }

        if (failure is null && ready.Count == 0 && threads.Any(thread => !thread.HasEnded))
        {
            failure = new InvalidOperationException("every thread waits for ever");
        }

        if (failure is not null || ready.Count == 0)
        {
            ended.Release();
        }
        else if (canGoOn && preemptions == maxPreemptions)
        {
            return;
        }
        else
        {
            LogicalThread next = ready[Choose(ready)];
            if (next == from)
            {
                return;
            }

            preemptions += canGoOn ? 1 : 0;
            Continue(next);
        }

        // One that has ended waits for the next run.
        from.Turn.Wait();
    }

    private int Choose(List<LogicalThread> ready)
    {
        if (position == decisions.Count)
        {
            decisions.Add((0, ready.Count));
        }

        return decisions[position++].Taken;
    }

    private void Continue(LogicalThread thread)
    {
        steps.Add(thread.Name);
        thread.Turn.Release();
    }

    /// <summary>A thread of its own, which runs only when it is its turn. What its body awaits continues on it.</summary>
    private sealed class LogicalThread : SynchronizationContext
    {
        private readonly Queue<(SendOrPostCallback Callback, object? State)> posted = new();

        private Func<Task>? body;

        public LogicalThread(Interleavings owner, int index)
        {
            Owner = owner;
            Name = ((char)('A' + index)).ToString();
            new Thread(Run) { IsBackground = true }.Start();
        }

        public Interleavings Owner { get; }

        public string Name { get; }

        public SemaphoreSlim Turn { get; } = new(0);

        public Func<bool>? Condition { get; set; }

        public bool HasEnded { get; private set; }

        public bool IsReady => !HasEnded && Condition?.Invoke() != false;

        /// <summary>For the next run.</summary>
        public void Prepare(Func<Task> next) => (body, Condition, HasEnded) = (next, null, false);

        public void End()
        {
            body = null;
            Turn.Release();
        }

        public override void Post(SendOrPostCallback d, object? state) => posted.Enqueue((d, state));

        private void Run()
        {
            current = this;
            SetSynchronizationContext(this);
            Turn.Wait();
            while (body is not null)
            {
                RunBody(body);
                HasEnded = true;
                Owner.Switch(this);
            }
        }

        private void RunBody(Func<Task> running)
        {
            try
            {
                Task task = running();
                while (!task.IsCompleted)
                {
                    Interleavings.Wait(() => posted.Count > 0 || task.IsCompleted);
                    while (posted.TryDequeue(out (SendOrPostCallback Callback, object? State) next))
                    {
                        next.Callback(next.State);
                    }
                }

                task.GetAwaiter().GetResult();
            }
            catch (Exception e)
            {
                Owner.failure ??= e;
            }
        }
    }
}

internal sealed class InterleavingException(string message, Exception inner) : Exception(message, inner);
