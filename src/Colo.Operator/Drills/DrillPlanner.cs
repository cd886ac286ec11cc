using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Schedules;

namespace Colo.Operator.Drills;

/// <param name="NewId">The ID for a drill that starts now.</param>
internal sealed record DrillInput(Standby Standby, DateTimeOffset Now, string NewId)
{
    /// <summary>Why no drill may run now, or null.</summary>
    public string? Pause { get; init; }

    /// <summary>Clones of an earlier drill still take room.</summary>
    public bool HasFormerClones { get; init; }

    /// <summary>The time since which this operator runs drills. A step does not time out because no operator ran.</summary>
    public DateTimeOffset LeadingSince { get; init; }

    public DrillSpec Spec => Standby.Spec.Drill;

    /// <summary>The workloads that may have a drill now.</summary>
    public IEnumerable<StandbyWorkload> Eligible => (Standby.Status?.Workloads ?? [])
        .Where(workload => workload is { Phase: WorkloadPhase.Following, Snapshots.Count: > 0 } && Spec.Covers(workload.Id));

    public StandbyWorkload? Find(string workload) => Eligible.FirstOrDefault(eligible => eligible.Id == workload);
}

/// <summary>Decides which drill runs, and what its steps amount to. A Standby has one drill at a time. Does no I/O.</summary>
internal static class DrillPlanner
{
    /// <summary>The results of hundreds of workloads share one object.</summary>
    private const int MaxMessageLength = 700;

    /// <summary>Limits the writes of the status while a step advances.</summary>
    private static readonly TimeSpan ProgressInterval = TimeSpan.FromSeconds(10);

    /// <summary>Accepts a request, ends a drill that must not go on, and starts the next one that is due.</summary>
    public static DrillStatus Plan(DrillInput input)
    {
        DrillStatus status = AcceptRequest(input, input.Standby.Status?.Drill ?? new());
        (Timetable? timetable, string? fault) = TimetableOf(input.Spec);
        HashSet<string> known = [.. (input.Standby.Status?.Workloads ?? []).Select(workload => workload.Id).Where(input.Spec.Covers)];
        HashSet<string> eligible = [.. input.Eligible.Select(workload => workload.Id)];
        status = status with
        {
            NextTime = input.Spec.Suspend ? null : timetable?.Next(input.Now),
            Message = input.Pause ?? fault,
            Requested = [.. status.Requested.Where(request => eligible.Contains(request.Workload))],
            Results = [.. status.Results.Where(result => known.Contains(result.Workload))],
        };
        if (status.Running is { } run)
        {
            bool isWanted = !input.Spec.Suspend || status.Requested.Any(request => request.Workload == run.Workload);
            return input.Pause is null && isWanted && eligible.Contains(run.Workload) ? status : status with { Running = null };
        }

        return input.Pause is null && !input.HasFormerClones && NextDue(input, status, timetable) is { } due
            ? status with { Running = Begin(new() { Id = input.NewId, Workload = due.Id }, DrillStep.CheckingBackups, input) }
            : status;
    }

    /// <param name="status">Has a running drill, as <see cref="Plan"/> has left it.</param>
    public static DrillStatus Apply(DrillInput input, DrillStatus status, StepOutcome outcome)
    {
        DrillRun run = status.Running!;
        TimeSpan quiet = input.Now - (StoredTime.UnlessAhead(run.ProgressTime, input.Now) ?? DateTimeOffset.MinValue);
        TimeSpan timeout = input.Spec.Timeout.Value;
        bool mayWrite = quiet >= ProgressInterval || quiet >= timeout / 2;
        return outcome switch
        {
            StepOutcome.Working working => Advance(working.Message, run.Progress),
            StepOutcome.Waiting waiting when waiting.Progress > run.Progress => Advance(waiting.Message, waiting.Progress),
            StepOutcome.Waiting waiting when quiet >= timeout && input.Now - input.LeadingSince >= timeout =>
                EndStep(input, status, waiting.AtTimeout),
            StepOutcome.Waiting waiting => status with { Running = run with { Message = Limited(waiting.Message) } },
            StepOutcome.Lost when !input.Find(run.Workload)!.Snapshots.SequenceEqual(run.Snapshots, StringComparer.Ordinal) =>
                status with { Running = null },
            StepOutcome.Lost lost => Apply(input, status, new StepOutcome.Waiting(ReasonOfLoss(run.Step), lost.Message)),
            _ => EndStep(input, status, (StepOutcome.Ended)outcome),
        };

        DrillStatus Advance(string message, long progress) => mayWrite || run.Message.Length == 0 || (run.Progress == 0 && progress > 0)
            ? status with { Running = run with { Message = Limited(message), Progress = progress, ProgressTime = input.Now } }
            : status;
    }

    private static string ReasonOfLoss(DrillStep step) =>
        step == DrillStep.CheckingBackups ? DrillReason.BackupNotChecked : DrillReason.CannotClone;

    private static DrillStatus AcceptRequest(DrillInput input, DrillStatus status)
    {
        if (input.Standby.Metadata.Annotations?.GetValueOrDefault(DrillRequest.Annotation) is not { } text || text == status.Request)
        {
            return status;
        }

        DrillRequest request = DrillRequest.Parse(text);
        IEnumerable<RequestedDrill> added = input.Eligible.Where(workload => request.Selects(workload.Id))
            .Select(workload => new RequestedDrill { Workload = workload.Id, ReadsData = request.ReadsData });
        return status with
        {
            Request = text,
            Requested =
            [
                .. status.Requested.Concat(added).GroupBy(drill => drill.Workload, StringComparer.Ordinal)
                    .Select(same => same.MaxBy(drill => drill.ReadsData)!),
            ],

            // A drill that began before the request may have missed what its author wants to see.
            Running = status.Running is { } run && request.Selects(run.Workload) ? null : status.Running,
        };
    }

    /// <summary>Requests come first, then workloads that never had a drill, and then the one whose result is the oldest.</summary>
    private static StandbyWorkload? NextDue(DrillInput input, DrillStatus status, Timetable? timetable)
    {
        if (status.Requested is [var first, ..])
        {
            return input.Find(first.Workload);
        }

        ILookup<string, DateTimeOffset?> ends =
            status.Results.ToLookup(result => result.Workload, result => result.Time, StringComparer.Ordinal);
        return input.Spec.Suspend ? null : (
            from workload in input.Eligible
            let last = StoredTime.UnlessAhead(ends[workload.Id].FirstOrDefault(), input.Now)
            where last is null || timetable?.Next(last.Value) <= input.Now
            orderby last
            select workload).FirstOrDefault();
    }

    private static DrillStatus EndStep(DrillInput input, DrillStatus status, StepOutcome.Ended ended)
    {
        DrillRun run = status.Running!;
        if (run.Step == DrillStep.CheckingBackups)
        {
            DrillStep next = input.Find(run.Workload)!.Kind == WorkloadKind.Vm ? DrillStep.Cloning : DrillStep.CheckingFilesystem;
            return status with { Running = Begin(run with { BackupReason = ended.Reason, BackupMessage = ended.Message }, next, input) };
        }

        if (run.Step == DrillStep.Cloning && ended.Reason is null)
        {
            return status with { Running = run with { Step = DrillStep.Booting, Message = "", Progress = 0, ProgressTime = input.Now } };
        }

        // The message begins with the cause of the reason.
        string? reason = ended.Reason ?? run.BackupReason;
        bool backupFirst = ended.Reason is null && run.BackupReason is not null;
        DrillResult result = new()
        {
            Workload = run.Workload,
            Time = input.Now,
            Reason = reason,
            Message = Limited(backupFirst ? $"{run.BackupMessage} {ended.Message}" : $"{ended.Message} {run.BackupMessage}"),
            ProvenTime = reason is null ? run.StateTime : status.Results.FirstOrDefault(old => old.Workload == run.Workload)?.ProvenTime,
        };
        return status with
        {
            Running = null,
            Requested = [.. status.Requested.Where(request => request.Workload != run.Workload)],
            Results =
            [
                .. status.Results.Where(old => old.Workload != run.Workload).Append(result)
                    .OrderBy(each => each.Workload, StringComparer.Ordinal),
            ],
        };
    }

    /// <summary>Chooses the newest state, because the former one may be gone after a long step.</summary>
    private static DrillRun Begin(DrillRun run, DrillStep step, DrillInput input) => run with
    {
        Step = step,
        Message = "",
        Snapshots = input.Find(run.Workload)!.Snapshots,
        StateTime = input.Find(run.Workload)!.AppliedTime,
        Progress = 0,
        ProgressTime = input.Now,
    };

    private static (Timetable?, string? Fault) TimetableOf(DrillSpec spec)
    {
        try
        {
            return (Timetable.Parse(spec.Cron, spec.TimeZone), null);
        }
        catch (FormatException e)
        {
            return (null, "No drill is scheduled: " + e.Message.Replace("spec.", "spec.drill.", StringComparison.Ordinal));
        }
    }

    private static string Limited(string message) => Printable.Of(message.ReplaceLineEndings(" ").Trim(), MaxMessageLength);
}
