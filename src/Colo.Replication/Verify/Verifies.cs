using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Runs the verifies of one primary, one at a time.</summary>
internal sealed class Verifies(PrimaryContext context, OwnDisk disk, ReadRepair repair)
{
    private readonly Lock starting = new();
    private volatile VerifyRun? last;
    private long formerDifferentBytes;

    public VerifyRun? Last => last;

    /// <summary>
    /// Either copy came back from a power loss. It looks the same if its machine was reverted to a snapshot, but then it also lacks
    /// flushed writes, which no map names. Or a repair was interrupted. False while a verify runs.
    /// </summary>
    public bool IsWanted { get; set; }

    /// <summary>Bytes that differed, in all comparisons since this replica was opened.</summary>
    public long DifferentBytes
    {
        get
        {
            lock (starting)
            {
                return formerDifferentBytes + (last?.DifferentBytes ?? 0);
            }
        }
    }

    /// <param name="secondary">Null unless it is in sync.</param>
    public void Start(string id, long bytesPerSecond, PeerReplica? secondary)
    {
        lock (starting)
        {
            if (last is { Progress: { State: VerifyState.Running } running } latest)
            {
                latest.Limit.BytesPerSecond = latest.Id == id
                    ? bytesPerSecond
                    : throw new ReplicationException(ReplicationFault.WrongState, $"a verify has been running since {running.Started:u}");
                return;
            }

            if (last is { Id: var latestId, Progress.State: VerifyState.Completed } && latestId == id)
            {
                // A retry of a call that has already completed.
                return;
            }

            if (secondary is null)
            {
                throw new ReplicationException(
                    ReplicationFault.WrongState, "the secondary is not in sync, so there is nothing to compare with");
            }

            context.Tasks.Assert(secondary.IsReadable, "a verify compares only with a complete copy");
            (bool wasWanted, IsWanted) = (IsWanted, false);
            formerDifferentBytes = DifferentBytes;
            VerifyRun run = last = new(id, secondary, context, disk, repair) { Limit = new(bytesPerSecond) };
            context.Tasks.Own(Task.Run(() => RunAsync(run, secondary, wasWanted)));
        }
    }

    private async Task RunAsync(VerifyRun run, PeerReplica secondary, bool wasWanted)
    {
        bool hasEnded = await run.RunAsync(interrupted: () => IsWanted |= wasWanted);
        context.Observer.VerifyEnded(run.Progress);
        try
        {
            await (wasWanted && hasEnded ? disk.Lineage!.VerifiedAsync(secondary.Number) : ValueTask.CompletedTask);
        }
        catch (IOException)
        {
            // The verify is repeated after the next attach.
        }
    }
}
