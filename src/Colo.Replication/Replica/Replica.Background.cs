namespace Colo.Replication;

// Work that no caller awaits. Its failure becomes the replica's fault.
public sealed partial class Replica
{
    /// <summary>Limits the load of a bug that recurs at each open. The control plane sees the fault meanwhile, and can fail over.</summary>
    private static readonly TimeSpan PauseAfterCrash = TimeSpan.FromSeconds(1);

    internal OwnedTasks? Tasks => primary?.Replica.Tasks ?? secondary?.Replica.Tasks;

    private CopyFault? Crash => Tasks?.Crash;

    /// <summary>An open replica is reopened from what it has stored. A closed one reports the bug as its fault.</summary>
    private void Halt(Exception bug)
    {
        if (Tasks is not { } tasks)
        {
            SetFault(CopyFault.Of(bug));
            log.TaskCrashed(bug, uid, Spec?.Term ?? 0);
        }
        else if (tasks.Crash is null)
        {
            tasks.Fail(bug);
        }
    }

    private void ReopenOnCrash(OwnedTasks tasks) => tasks.OnCrash(() => RunInBackground(async () =>
    {
        if (Tasks == tasks)
        {
            int reopens = primary?.Replica.Reopening.Count ?? 0;
            await Task.Delay(PauseAfterCrash, environment.Time);
            await CloseLockedAsync(tasks.Crash!.Message, TimeSpan.Zero);
            await OpenAsync("after an internal error", reopens);
        }
    }));

    private void RunInBackground(Func<Task> work) => background = Task.Run(() => SerialAsync(async () =>
    {
        try
        {
            await work();
        }
        catch (Exception e)
        {
            SetFault(CopyFault.Of(e));
            if (OwnedTasks.IsBug(e))
            {
                log.TaskCrashed(e, uid, Spec?.Term ?? 0);
                Tasks?.Stop(CopyFault.Of(e));
            }
        }
    }));
}
