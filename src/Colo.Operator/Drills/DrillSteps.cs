using Colo.Contracts;
using Colo.Kubernetes;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Drills;

/// <summary>Carries out the present step of a drill. Each call can be repeated, also by another operator.</summary>
internal sealed class DrillSteps(BackupStep backups, FilesystemStep filesystems, Clones clones, GuestViews views)
{
    public async Task<StepOutcome> PollAsync(DrillInput input, DrillStatus status, CancellationToken token)
    {
        (Standby standby, DrillRun run) = (input.Standby, status.Running!);
        StandbyWorkload workload = input.Find(run.Workload)!;
        string space = workload.Kind == WorkloadKind.Vm ? workload.Namespace : standby.Metadata.Namespace;
        return run.Step switch
        {
            DrillStep.CheckingBackups => await backups.PollAsync(standby, workload, space, status, token),
            DrillStep.Cloning => await clones.CreateAsync(standby, workload, run, token),
            DrillStep.Booting => await WatchBootAsync(input, run, token),
            _ => filesystems.Poll(new(space, standby.Metadata.Name), input.Spec, run, token),
        };
    }

    /// <summary>Saves the screen of a VM whose drill has just ended, while its clone still runs.</summary>
    public async Task<DrillStatus> AddScreenAsync(Standby standby, DrillRun ended, DrillStatus status, CancellationToken token)
    {
        string? screen = await views.SaveAsync(standby, ended.Workload, clones.VmOf(standby, ended), token);
        return status with
        {
            Results = [.. status.Results.Select(one => one.Workload == ended.Workload ? one with { Screen = screen } : one)],
        };
    }

    /// <summary>Deletes the screens that only the stored status names.</summary>
    public async Task DeleteScreensAsync(Standby standby, DrillStatus next, CancellationToken token)
    {
        foreach (string name in (standby.Status?.Drill?.Results ?? []).Select(result => result.Screen)
            .Except(next.Results.Select(result => result.Screen), StringComparer.Ordinal).OfType<string>())
        {
            await views.DeleteAsync(new(standby.Metadata.Namespace, name), token);
        }
    }

    /// <summary>Ends what other drills of the Standby have begun.</summary>
    public async Task CleanUpAsync(ObjectKey standby, DrillRun? running, CancellationToken token)
    {
        await filesystems.EndAsync(standby, running);
        await clones.DeleteAsync(standby, running, token);
    }

    /// <summary>For an operator that stops leading.</summary>
    public Task EndCallsAsync() => filesystems.EndAllAsync();

    private async Task<StepOutcome> WatchBootAsync(DrillInput input, DrillRun run, CancellationToken token) =>
        clones.VmOf(input.Standby, run) is not { Metadata.DeletionTimestamp: null } clone
            ? new Lost("The clone was deleted.")
            : clones.YieldRoom(clone) ?? DrillVerdicts.OfBoot(
                clone.Status ?? new(), await views.ReadReportAsync(clone, token),
                lacksAgent: input.Spec.WithoutAgent.Contains(run.Workload, StringComparer.Ordinal), input.Spec.Timeout);
}
