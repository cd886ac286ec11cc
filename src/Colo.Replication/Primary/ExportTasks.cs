namespace Colo.Replication;

/// <summary>Background work of a primary's exports. A bug stops the primary. The task still succeeds, so the export can close.</summary>
public static class ExportTasks
{
    public static Task RunOrStopAsync(this PrimaryReplica primary, Func<Task> work) => primary.RunOrStopAsync(async () =>
    {
        await work();
        return true;
    });

    /// <returns>The default value after a bug.</returns>
    public static Task<T?> RunOrStopAsync<T>(this PrimaryReplica primary, Func<Task<T>> work) => Task.Run<T?>(async () =>
    {
        try
        {
            return await work();
        }
        catch (Exception e) when (OwnedTasks.IsBug(e))
        {
            primary.Tasks.Fail(e);
            return default;
        }
    });
}
