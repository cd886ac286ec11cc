using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Standbys;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Drills;

/// <summary>
/// Checks the repositories of a workload. colo-backup first lists them anew, and then reads back the share of their data that is due. So a
/// drill downloads no more than the checks of the other cluster do, unless a user requests all data.
/// </summary>
internal sealed class BackupStep(BackupTargets targets, SnapshotWatch snapshots)
{
    /// <summary>By Standby. colo-backup remembers the answer to a demand, so the attempt after a failure needs another one.</summary>
    private readonly ConcurrentDictionary<string, int> failures = new(StringComparer.Ordinal);

    /// <param name="space">The namespace of the workload's snapshots.</param>
    public async Task<StepOutcome> PollAsync(
        Standby standby, StandbyWorkload workload, string space, DrillStatus status, CancellationToken token)
    {
        if (targets.Find(standby.Spec.Target) is not { } target)
        {
            return new Ended(
                DrillReason.BackupNotChecked, $"The backups cannot be checked: {targets.Unknown(standby.Spec.Target).Message}.");
        }

        DrillRun run = status.Running!;
        bool readsAll = status.Requested.Any(request => request.Workload == run.Workload && request.ReadsData);
        string demand = $"{(readsAll ? "read" : BackupCheck.QuickPrefix)}-{run.Id}-{failures.GetValueOrDefault(standby.Metadata.Name)}";
        foreach (string name in run.Snapshots)
        {
            if (snapshots.Get(new(space, name)) is not { } snapshot || StandbyMarks.StateOf(snapshot) is not { } state)
            {
                return new Lost($"The snapshot {name} of the applied state is gone.");
            }

            foreach (string request in readsAll ? [demand] : (string[])[demand, ""])
            {
                CheckBackupRequest call =
                    BackupCheck.Call(StoredBackup.RepositoryIn(state.Reference), state.Reference.Split('/')[^1], request);
                CheckBackupReply reply = await target.CheckAsync(call).WaitAsync(token);
                string volume = workload.Kind == WorkloadKind.Vm ? snapshot.Value.Spec.Volume! : workload.Name;
                if (DrillVerdicts.OfBackup(reply, volume, hasNewerBackup: workload.BackupTime > run.StateTime) is { } outcome)
                {
                    failures.AddOrUpdate(
                        standby.Metadata.Name, 0, (_, count) => outcome is Waiting && !reply.IsRunning ? count + 1 : count);
                    return outcome;
                }
            }
        }

        return new Ended(null, readsAll ? "All its backups were read back." : "Its backups are complete.");
    }
}
