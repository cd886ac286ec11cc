using System.Collections.Concurrent;
using System.Text;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Work;
using Colo.Contracts;

namespace Colo.Backup.Checks;

/// <summary>Checks the repositories that callers name: a share of the packs in each period, and all on demand. Thread-safe.</summary>
internal sealed class Checker
{
    private static readonly TimeSpan IdleLifetime = TimeSpan.FromDays(1);

    private readonly ConcurrentDictionary<string, RepositoryHealth> known = new(StringComparer.Ordinal);

    /// <summary>They limit the memory. A demand does not wait for the scheduled reads.</summary>
    private readonly SemaphoreSlim scheduledReads = new(1, 1), demandedReads = new(1, 1), judging = new(1, 1);

    private readonly Repositories repositories;
    private readonly BackupFiles files;
    private readonly Jobs jobs;
    private readonly BackupOptions options;
    private readonly TimeProvider time;
    private readonly ILogger log;

    public Checker(Repositories repositories, BackupFiles files, Jobs jobs, BackupOptions options, TimeProvider time, ILogger<Checker> log)
    {
        (this.repositories, this.files, this.jobs, this.options, this.time, this.log) = (repositories, files, jobs, options, time, log);
        repositories.Notes.Added += path => Find(path)?.Doubt();
    }

    public RepositoryHealth? Find(string repository) => known.GetValueOrDefault(repository);

    public async Task<CheckBackupReply> PollAsync(CheckBackupRequest request)
    {
        string path = request.Repository;
        RepositoryHealth health = known.GetOrAdd(path, _ => new());
        health.AskedAt = time.GetTimestamp();
        health.Expect(request.Backup);
        if (request.Demand.Length > 0 && !health.TryGetAnswer(request.Demand, out _))
        {
            (Job demanded, _) = await jobs.PollAsync($"check of {path}", request, (job, token) => AnswerAsync(request, health, job, token));
            if (!health.TryGetAnswer(request.Demand, out _))
            {
                return Running(demanded);
            }
        }

        if (health.TryGetAnswer(request.Demand, out BackupFailure? failure) && failure is not null)
        {
            return new(health.Describe(request.Backup)) { Failure = failure };
        }

        // A verdict is a job of its own, so that it does not wait for the reads of other repositories.
        if (!health.Expect(request.Backup))
        {
            (Job judged, _) = await jobs.PollAsync($"verdict on {path}", request, (_, token) => JudgeAsync(path, health, false, token));
            if (!health.Expect(request.Backup))
            {
                return Running(judged);
            }
        }

        return request.Demand.Length == 0 && options.CheckInterval > TimeSpan.Zero && health.ReadPeriod != PeriodOf(path)
            ? Running((await jobs.PollAsync($"read-back of {path}", request, (job, token) => ReadShareAsync(path, health, job, token))).Job)
            : health.Describe(request.Backup);

        CheckBackupReply Running(Job job)
        {
            UploadBackupReply progress = (job.State as UploadProgress)?.Report() ?? new();
            CheckBackupReply reply = health.Describe(request.Backup);
            (reply.IsRunning, reply.DoneBytes, reply.TotalBytes) = (true, progress.DoneBytes, progress.TotalBytes);
            reply.Failure = job.Failure ?? reply.Failure;
            return reply;
        }
    }

    public void RemoveIdle()
    {
        foreach ((string path, _) in known.Where(entry => time.GetElapsedTime(entry.Value.AskedAt) > IdleLifetime))
        {
            known.TryRemove(path, out _);
        }
    }

    /// <summary>The share follows from the time, so it needs no stored state. Each repository has its own time of day.</summary>
    private long PeriodOf(string path) =>
        (time.GetUtcNow().UtcTicks + (long)(BlobId.Of(Encoding.UTF8.GetBytes(path)).A >> 8)) / options.CheckInterval.Ticks;

    private async Task ReadShareAsync(string path, RepositoryHealth health, Job job, CancellationToken token)
    {
        // It also reads the shares that it has missed.
        long period = PeriodOf(path), due = Math.Max(1, period - (health.ReadPeriod ?? period)), shares = options.CheckShares;
        await ReadAsync(path, scheduledReads, pack => (period + (long)(pack.A % (ulong)shares)) % shares < due, job, token);
        await JudgeAsync(path, health, repairs: false, token);
        health.ReadPeriod = period;
    }

    private async Task AnswerAsync(CheckBackupRequest request, RepositoryHealth health, Job job, CancellationToken token)
    {
        try
        {
            await (request.ReadsData ? ReadAsync(request.Repository, demandedReads, _ => true, job, token) : Task.CompletedTask);
            await JudgeAsync(request.Repository, health, request.Repairs, token);
            health.Answer(request.Demand, failure: null);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            health.Answer(request.Demand, log.Report($"check of {request.Repository}", e));
        }
    }

    private async Task ReadAsync(string path, SemaphoreSlim turn, Predicate<BlobId> isWanted, Job job, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        if (await OpenAsync(path, token) is ({ } repository, _))
        {
            UploadProgress progress = new(TimeProvider.System);
            job.State = progress;
            await job.Scan.RunAsync(repository, isWanted, progress, token);
        }
    }

    private Task JudgeAsync(string path, RepositoryHealth health, bool repairs, CancellationToken token) => repositories.AsOnlyWriterAsync(
        path,
        async () =>
        {
            using SemaphoreHold hold = await SemaphoreHold.TakeAsync(judging, token);
            await (repairs ? RepairAsync(path, token) : Task.CompletedTask);
            await health.JudgeAsync(() => ReadVerdictAsync(path, token), time);
            return true;
        },
        token);

    private async Task<(Verdict, BackupException)> ReadVerdictAsync(string path, CancellationToken token)
    {
        (Repository? repository, BackupException absent) = await OpenAsync(path, token);
        Verdict verdict = repository is null ? new() : await Verdict.ReadAsync(repository, files, token);
        verdict.Defects.AddRange(absent.Damage is { } defect ? [defect] : []);
        verdict.Defects.ForEach(each => log.FoundDefect(path, each));
        if (!verdict.IsClean)
        {
            repositories.Indexes.Forget(path);
        }

        return (verdict, absent);
    }

    private async Task RepairAsync(string path, CancellationToken token)
    {
        if (await repositories.TryOpenAsync(path, token) is { } repository)
        {
            await using RepositoryLock held = await RepositoryLock.TakeAsync(repository, time, token);
            await repositories.RenewSparesAsync(repository, token);
            await files.SetDamagedAsideAsync(repository, await repository.ListAsync(Repository.Snapshots, token), token);
            await new Repair(repository, held, await BlobIndex.LoadAsync(repository, token)).RunAsync(token);
            log.Repaired(path);
        }
    }

    /// <returns>Also the cause to report for a backup that is not found.</returns>
    private async Task<(Repository?, BackupException)> OpenAsync(string path, CancellationToken token)
    {
        try
        {
            Repository? repository = await repositories.TryOpenAsync(path, token);
            string what = repository is null ? $"the repository {path}" : "the backup";
            const string Advice = "If it is back, run `kubectl colo backup check --quick`";
            return (repository, new(FailureReason.NoSuchBackup, $"{what} is no longer in the target. {Advice}"));
        }
        catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
        {
            return (null, e);
        }
    }
}
