using Colo.Backup.Restic;
using Colo.Contracts;

namespace Colo.Backup.Work;

/// <summary>Runs the operations that outlast a call. The first call starts one, and later calls poll or repeat it. Thread-safe.</summary>
internal sealed class Jobs(TimeProvider time, ILogger<Jobs> log) : IAsyncDisposable
{
    private static readonly Backoff Pauses = new(TimeSpan.FromSeconds(2), TimeSpan.FromMinutes(5));

    /// <summary>The call that starts a job waits this long, so that a short job needs only one call.</summary>
    private static readonly TimeSpan FirstWait = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan IdleLifetime = TimeSpan.FromMinutes(10);

    private readonly Dictionary<string, Job> jobs = new(StringComparer.Ordinal);

    /// <param name="name">Identifies the job, also in the log.</param>
    /// <param name="request">Becomes <see cref="Job.Request"/>.</param>
    /// <returns>The job. If it is done, it is returned only once.</returns>
    public async Task<(Job Job, bool IsDone)> PollAsync(string name, object request, Func<Job, CancellationToken, Task> attempt)
    {
        Job job;
        Task? started = null;
        lock (jobs)
        {
            job = jobs.TryGetValue(name, out Job? known) ? known : jobs[name] = new();
            (job.Request, job.PolledAt) = (request, time.GetTimestamp());
            if (job is { IsDone: false, Attempt.IsCompleted: true, Pause.IsCompleted: true, Cancellation.IsCancellationRequested: false })
            {
                started = job.Attempt = Task.Run(() => RunAsync(name, job, attempt));
            }
        }

        await (started?.WaitAsync(FirstWait) ?? Task.CompletedTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        bool isDone = job.IsDone;
        if (isDone)
        {
            Remove(name, job);
        }

        return (job, isDone);
    }

    public async Task CancelAsync(string name)
    {
        Job? job;
        Task cancelling;
        lock (jobs)
        {
            cancelling = jobs.TryGetValue(name, out job) ? job.Cancellation.CancelAsync() : Task.CompletedTask;
        }

        if (job is not null)
        {
            await Task.WhenAll(cancelling, job.Attempt);
            Remove(name, job);
        }
    }

    /// <summary>Forgets the ended jobs for which no caller asks.</summary>
    public void RemoveIdle()
    {
        lock (jobs)
        {
            foreach ((string name, Job job) in jobs)
            {
                if (job.Attempt.IsCompleted && time.GetElapsedTime(job.PolledAt) > IdleLifetime)
                {
                    jobs.Remove(name);
                }
            }
        }
    }

    public ValueTask DisposeAsync()
    {
        string[] names;
        lock (jobs)
        {
            names = [.. jobs.Keys];
        }

        return new(Task.WhenAll(names.Select(CancelAsync)));
    }

    private void Remove(string name, Job job)
    {
        lock (jobs)
        {
            if (jobs.GetValueOrDefault(name) == job)
            {
                jobs.Remove(name);
            }
        }
    }

    private async Task RunAsync(string name, Job job, Func<Job, CancellationToken, Task> attempt)
    {
        try
        {
            await attempt(job, job.Cancellation.Token);
            job.Failure = null;
            job.IsDone = true;
        }
        catch (Exception e)
        {
            if (!job.Cancellation.IsCancellationRequested)
            {
                job.Pause = Task.Delay(Pauses.AfterFailures(++job.Failures), time, job.Cancellation.Token);
                job.Failure = log.Report(name, e);
            }
        }
    }
}

internal sealed class Job
{
    /// <summary>The request of the latest call.</summary>
    public object Request { get; set; } = null!;

    /// <summary>The attempt's progress, and then its result.</summary>
    public object? State { get; set; }

    /// <summary>Why the last attempt failed.</summary>
    public BackupFailure? Failure { get; set; }

    public bool IsDone { get; set; }

    public int Failures { get; set; }

    public long PolledAt { get; set; }

    public Task Attempt { get; set; } = Task.CompletedTask;

    public Task Pause { get; set; } = Task.CompletedTask;

    public CancellationTokenSource Cancellation { get; } = new();

    /// <summary>Shared by all attempts.</summary>
    public PackScan Scan => field ??= new();
}
