using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Vms;
using Grpc.Core;
using k8s;

namespace Colo.Operator.Schedules;

/// <summary>
/// Runs the SnapshotSchedules. A snapshot's name follows from its due time, and status.lastScheduleTime is written after the whole run.
/// So a killed operator neither skips nor doubles a run.
/// </summary>
internal sealed class ScheduleController(
    IKubernetes api, ServedTypes served, ClaimSchedules claims, BackupTargets targets, ScheduledExpiries expiries, ScheduleMetrics metrics,
    TimeProvider time, SnapshotWatch watch, ILogger<ScheduleController> log, VmWatch? vms = null) : IControllerSource, IReconciler
{
    // Snapshots and claims are not watched. A run is polled, less often the longer it takes.
    private static readonly TimeSpan ShortestPoll = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan LongestPoll = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan IdlePoll = TimeSpan.FromMinutes(5);

    private static readonly ResourceType<SnapshotSchedule> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, SnapshotSchedule.Plural, VolumeDocument.JsonOptions)
        {
            Kind = SnapshotSchedule.KindName,
            MaxObjectBytes = 64 << 10,
            MaxTenantBytes = MemoryBudget.HeapBytes / 64,
        };

    private readonly Informer<SnapshotSchedule> schedules = new(api, Type, new InformerOptions(), time, log);
    private readonly StatusWriter<SnapshotSchedule> statuses = new(api, Type, new StatusWriterOptions(), time);

    /// <summary>When each schedule last created snapshots. For a missed run, that is long after it was due.</summary>
    private readonly ConcurrentDictionary<ObjectKey, DateTimeOffset> started = [];

    private readonly ConcurrentDictionary<ObjectKey, long> unreadableSince = [];

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("snapshotschedule", this)
        {
            Watches = [WatchAsync],
            Synced = Task.WhenAll(claims.Synced, watch.Synced),
            Retries = new() { MaxDelay = LongestPoll },
        },
    ];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (schedules.Get(key) is null && schedules.Unknown.Named.Any(unknown => unknown.Key == key))
        {
            metrics.Observe(key, time.GetElapsedTime(unreadableSince.GetOrAdd(key, time.GetTimestamp())));
            return ReconcileResult.After(LongestPoll);
        }

        unreadableSince.TryRemove(key, out _);
        if (schedules.Get(key) is not { IsBeingDeleted: false } schedule)
        {
            metrics.Forget(key);
            started.TryRemove(key, out _);
            return ReconcileResult.Done;
        }

        (ScheduleStatus status, TimeSpan overdue) = await RunOnceAsync(schedule, time.GetUtcNow(), token);
        metrics.Observe(key, overdue);
        await statuses.WriteAsync(schedule, status, token);

        TimeSpan poll = overdue > TimeSpan.Zero ? Clamp((time.GetUtcNow() - started.GetValueOrDefault(key)).Duration() / 4, LongestPoll)
            : status.Conditions[0].Status == "True" ? IdlePoll
            : LongestPoll;
        return ReconcileResult.After(status.NextScheduleTime is { } next ? Clamp(next - time.GetUtcNow(), poll) : poll);

        static TimeSpan Clamp(TimeSpan delay, TimeSpan longest) => new(Math.Clamp(delay.Ticks, ShortestPoll.Ticks, longest.Ticks));
    }

    private async Task WatchAsync(WorkQueue queue, CancellationToken token)
    {
        await served.WaitForAsync([Type], token);
        schedules.Unreadable += Enqueue;
        using Subscription subscription = new(() => schedules.Unreadable -= Enqueue);
        await KeySources.Changes(schedules)(queue, token);

        void Enqueue(UnreadableObject schedule) => queue.Add(schedule.Key);
    }

    private async Task<(ScheduleStatus Status, TimeSpan Overdue)> RunOnceAsync(
        Resource<SnapshotSchedule> schedule, DateTimeOffset now, CancellationToken token)
    {
        ScheduleSpec spec = schedule.Value.Spec;
        ScheduleStatus status = (schedule.Value.Status ?? new()) with
        {
            NextScheduleTime = null,
            LastScheduleTime = StoredTime.UnlessAhead(schedule.Value.Status?.LastScheduleTime, now),
            LastSuccessTime = StoredTime.UnlessAhead(schedule.Value.Status?.LastSuccessTime, now),
            SpecChangeTime = schedule.Metadata.Generation == (schedule.Value.Status?.ObservedGeneration ?? 1)
                ? schedule.Value.Status?.SpecChangeTime
                : now,
        };
        DateTimeOffset handled = SchedulePlanner.HandledUntil(schedule.Value, now);
        if (spec.Suspend)
        {
            return (With(status, ScheduleReason.Suspended, "spec.suspend is set."), TimeSpan.Zero);
        }

        ScheduleInput input;
        try
        {
            input = FaultOf(spec) is { } fault
                ? throw new FormatException(fault)
                : new(spec, Timetable.Parse(spec.Cron, spec.TimeZone), handled, [], []);
        }
        catch (FormatException e)
        {
            // Its owner expects snapshots, so it counts as late.
            return (With(status, ScheduleReason.InvalidSpec, e.Message), now > handled ? now - handled : TimeSpan.Zero);
        }

        try
        {
            return await RunValidAsync(schedule, status with { NextScheduleTime = input.Timetable.Next(now) }, input, now, token);
        }
        catch
        {
            // The snapshots are unknown, so only the recorded success counts.
            input = input with { HandledUntil = SchedulePlanner.SucceededUntil(schedule.Value, now) };
            metrics.Observe(schedule.Key, SchedulePlanner.Overdue(input, now));
            throw;
        }
    }

    private async Task<(ScheduleStatus Status, TimeSpan Overdue)> RunValidAsync(
        Resource<SnapshotSchedule> schedule, ScheduleStatus status, ScheduleInput input, DateTimeOffset now, CancellationToken token)
    {
        ScheduleSpec spec = input.Spec;
        if (spec.Vms is not null)
        {
            // A run that saw only some of the VMs would count as done.
            await vms!.Synced.WaitAsync(LongestPoll, time, token);
            ScheduledVms ofVms = new(schedule, watch, vms);
            return await RunAsync(ofVms, ofVms.Select(), _ => Task.FromResult(ofVms.ExceededLimit(input.Timetable)));
        }

        ResourceType<StandardSnapshot>? type = await claims.FindApiAsync(spec, token);
        if (claims.Open(schedule, type, now) is not { } ofClaims)
        {
            string advice = $"Its snapshot class needs the {(spec.Group ? "VolumeGroupSnapshot" : "VolumeSnapshot")} API. "
                + "Install the snapshot-controller and its CRDs, or set spec.backupTarget instead of a class.";
            return (With(status, ScheduleReason.SnapshotApiMissing, advice), SchedulePlanner.Overdue(input, now));
        }

        SortedDictionary<string, string> selected = await claims.SelectAsync(schedule, token);
        return await RunAsync(ofClaims, selected, run => claims.ExceededLimitAsync(run, selected, type, token));

        async Task<(ScheduleStatus, TimeSpan)> RunAsync(
            IScheduledSnapshots snapshots, SortedDictionary<string, string> volumes, Func<ScheduleInput, Task<(string, int)?>> limit)
        {
            (input, status, string? refusal) = await CreateAndDeleteAsync(schedule, status, input, snapshots, volumes, now, token);
            VolumeCondition ready = spec.BackupTarget is { } target && targets.Find(target) is null
                ? ScheduleCondition.NotReady(ScheduleReason.UnknownTarget, $"spec.backupTarget: {targets.Unknown(target).Message}.")
                : ScheduleCondition.Of(input, refusal, await limit(input), now);
            return (status with { Conditions = [ready] }, SchedulePlanner.Overdue(input, now));
        }
    }

    /// <param name="volumes">The selected claims or VMs, each with its volumes.</param>
    private async Task<(ScheduleInput Input, ScheduleStatus Status, string? Refusal)> CreateAndDeleteAsync(
        Resource<SnapshotSchedule> schedule, ScheduleStatus status, ScheduleInput input, IScheduledSnapshots snapshots,
        SortedDictionary<string, string> volumes, DateTimeOffset now, CancellationToken token)
    {
        ScheduleSpec spec = input.Spec;
        input = input with { Claims = [.. volumes.Keys], Snapshots = await snapshots.ListAsync(token) };
        input = SchedulePlanner.SetAsideMisdated(input, status.MisdatedUntil, now);
        IReadOnlySet<ScheduledSnapshot> outlived = SchedulePlanner.Outlived(
            schedule.Key.Name, input, status.SpecChangeTime ?? schedule.Value.Metadata.CreationTimestamp ?? now);

        // Deletions come first, so that they make room in a quota. An unknown snapshot could make another one look expired.
        string? refusal = snapshots.Unknown is { } unknown
            ? $"No snapshot is deleted, because the operator cannot read {unknown.Key.Name}: {unknown.Reason}"
            : !watch.IsInstalled ? $"No snapshot is deleted, because the operator cannot list {ReplicatedVolumeSnapshot.Plural}."
            : await ForEachAsync(SchedulePlanner.Expired(input), DeleteAsync, token);
        if (SchedulePlanner.DueRun(schedule.Key.Name, input, now) is [{ Due: var due }, ..] run)
        {
            ScheduledSnapshot[] missing =
            [
                .. run.ExceptBy(input.Snapshots.Where(s => !s.IsPartial).Select(s => s.Name), s => s.Name)
                    .Select(s => s with { Volumes = spec.Group ? string.Join(',', volumes.Values) : volumes[s.Series] }),
            ];
            if (await ForEachAsync(missing, snapshots.CreateAsync, token) is { } fault)
            {
                refusal = fault;
            }
            else
            {
                input = input with { HandledUntil = due, Snapshots = [.. input.Snapshots, .. missing] };
                status = status with { LastScheduleTime = due };
                started[schedule.Key] = now;
            }
        }

        status = status with
        {
            LastSuccessTime = SchedulePlanner.LastSuccess(input) ?? status.LastSuccessTime,
            MisdatedUntil = input.MisdatedUntil,
        };
        return (input, status, refusal);

        Task DeleteAsync(ScheduledSnapshot snapshot, CancellationToken cancel)
        {
            expiries.Add(outlived.Contains(snapshot) ? snapshots.ObjectsOf(snapshot) : []);
            return snapshots.DeleteAsync(snapshot, cancel);
        }
    }

    /// <summary>The CRD rejects most of these, but not in a schedule that is older than its rules.</summary>
    private string? FaultOf(ScheduleSpec spec) => spec switch
    {
        _ when spec.Keep == new Retention() => "spec.keep would keep no snapshot. Set last, daily, weekly or monthly.",
        { ClassName: not null } and not { BackupTarget: null, KeepLocal: null, Freeze: null } =>
            "spec.className excludes spec.backupTarget, keepLocal and freeze, because the class has these settings.",
        { KeepLocal: false, BackupTarget: null } => "spec.keepLocal needs spec.backupTarget.",
        { Vms: null } => null,
        not { Group: false, ClassName: null, Selector: { MatchLabels: null or { Count: 0 }, MatchExpressions: null or [] } } =>
            "spec.vms excludes spec.selector, className and group. Create another schedule for claims.",
        _ => vms is null ? "spec.vms needs the chart's value vm.enabled." : null,
    };

    /// <summary>Returns the first refusal. One claim's refusal does not stop the others.</summary>
    private static async Task<string?> ForEachAsync(
        IEnumerable<ScheduledSnapshot> snapshots, Func<ScheduledSnapshot, CancellationToken, Task> write, CancellationToken token)
    {
        string? refusal = null;
        foreach (ScheduledSnapshot snapshot in snapshots)
        {
            try
            {
                await write(snapshot, token);
            }
            catch (Exception e) when (e is ApiException or RpcException)
            {
                string cause = e is RpcException ? Cause.Of(e) : e.Message;
                refusal ??= $"The snapshot {snapshot.Name} cannot be written, which is retried: {cause}";
            }
        }

        return refusal;
    }

    private static ScheduleStatus With(ScheduleStatus status, string reason, string message) =>
        status with { Conditions = [ScheduleCondition.NotReady(reason, message)] };
}
