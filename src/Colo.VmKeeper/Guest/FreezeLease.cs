namespace Colo.VmKeeper;

/// <summary>
/// One freeze of the guest's filesystems. Nothing is stored, because a keeper thaws every guest that it finds frozen without a lease.
/// That covers its own restart, a migration, and a takeover from a checkpoint in which the guest was frozen.
/// </summary>
internal sealed class FreezeLease(long id)
{
    /// <summary>Windows ends a freeze after this time anyway.</summary>
    private static readonly TimeSpan Longest = TimeSpan.FromSeconds(10);

    private readonly TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile FreezeReport report = new();

    public long Id => id;

    public FreezeReport Report => report;

    public bool IsOver => report.State is FreezeState.Held or FreezeState.Failed;

    public static FreezeReport Failed(string fault) =>
        new() { State = FreezeState.Failed, Fault = Printable.Of(fault, VolumeStatus.MaxTextLength) };

    public void End() => ended.TrySetResult();

    public void Fail(string fault) => report = Failed(fault);

    /// <summary>After a failure, the guest may be frozen or become so later.</summary>
    public async Task RunAsync(GuestAgent agent, CancellationToken token)
    {
        try
        {
            long frozen = await agent.FreezeAsync(token);
            report = frozen > 0 ? new() { State = FreezeState.Frozen } : Failed("its guest agent has found no filesystem to freeze");
            await (frozen > 0 ? ended.Task : Task.CompletedTask).WaitAsync(Longest, token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            bool wasEnded = ended.Task.IsCompleted;

            // A guest that has booted again meanwhile, or that has thawed itself, reports fewer filesystems.
            bool hasHeld = await agent.ThawAsync(token) >= frozen;
            report = IsOver ? report
                : !wasEnded ? Failed($"the snapshot took longer than {Longest.TotalSeconds} s")
                : hasHeld ? new() { State = FreezeState.Held }
                : Failed("the guest has thawed its filesystems early");
        }
        catch (IOException e)
        {
            Fail(e.Message);
        }
    }
}
