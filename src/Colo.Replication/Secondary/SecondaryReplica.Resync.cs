using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The secondary's side of an attach and a resync. It reports its lineage, and the primary announces the next generation. An unannounced
/// write erases the generation, because a primary without a lineage (QEMU, an older agent) changes the disk without tracking it.
/// </summary>
public sealed partial class SecondaryReplica
{
    /// <summary>The open epoch is that of a resync.</summary>
    private bool isResyncTarget;

    private bool awaitsAnnouncement;

    /// <summary>The disk or the buffers were full since the last pair of buffers was taken: the next resync keeps no older content.</summary>
    private bool ranOutOfSpace;

    /// <summary>The secondary disk is being filled: its newest content is not to be promoted until the first checkpoint.</summary>
    public bool IsResyncing => isResyncTarget || IsPartlyResynced;

    /// <summary>It is being filled, and what it held before can still be promoted (LastCheckpoint).</summary>
    public bool HoldsOlder => isResyncTarget && HoldsCheckpoint;

    /// <summary>A primary has connected, and it is the only one. What failed of an earlier one's copy was answered so, and this one copies it
    /// anew; without this the copy could never be completed again.</summary>
    public void PrimaryConnected()
    {
        if (isResyncTarget)
        {
            ForgetForwardFailure();
        }
    }

    /// <summary>What this replica shows of its lineage to a primary; null where it keeps none.</summary>
    public LineageReport? ReportLineage() => lineage?.Report();

    /// <summary>A primary says, before its first write, what this replica is or will be; durable when it returns.</summary>
    /// <exception cref="ReplicationException">not started, of an older term, or the primary's state was rolled back.</exception>
    public async ValueTask AnnounceAsync(LineageAnnouncement announcement)
    {
        terms.Refuse(announcement.Term);
        await calls.WaitAsync(CancellationToken.None);
        try
        {
            if (lineage is null || serving != Serving.Replicating || !terms.IsCurrent(announcement.Term))
            {
                throw new ReplicationException(ReplicationFault.WrongState, "an announcement is for a started secondary of the same term");
            }

            await lineage.AcceptAnnouncementAsync(announcement);
            awaitsAnnouncement = false;
            if (isResyncTarget && (announcement.IsEqual || ranOutOfSpace))
            {
                // An equal copy gets no resync that would end the filling; until the next checkpoint it has none to go back to. For a resync, the
                // older content is given up.
                await SwapAsync(await rotation.TakeAsync(), announcement.IsEqual ? EpochPhase.Viewless : EpochPhase.Filling);
            }
        }
        finally
        {
            calls.Release();
        }
    }

    /// <summary>The disk is of one known moment: worth keeping while it is filled anew.</summary>
    private bool IsConsistent => lineage?.Record is { Current.IsNone: false, Target.IsNone: true };

    /// <summary>The disk holds parts of two moments.</summary>
    private bool IsPartlyResynced => lineage?.Record is { Target.IsNone: false };

    /// <summary>A primary is to come: it must say what its writes make of this disk.</summary>
    private void ExpectAnnouncement() => awaitsAnnouncement = lineage is not null;

    /// <summary>False where it cannot be stored: the write must not happen.</summary>
    private async ValueTask<bool> TryForgetLineageAsync()
    {
        try
        {
            await (lineage?.ForgetAsync() ?? ValueTask.CompletedTask);
            awaitsAnnouncement = false;
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>No room for the older content: from here on there is none, durably, before anything more is overwritten.</summary>
    private async ValueTask<bool> TryDropOlderContentAsync()
    {
        await calls.WaitAsync(CancellationToken.None);
        try
        {
            bool isDue = HoldsOlder && State == ReplicationState.Running;
            bool isDone = !isDue || await rotation.TryCommitAsync(new EpochRecord(Epoch, EpochPhase.Filling));
            HoldsCheckpoint &= !(isDue && isDone);
            ranOutOfSpace |= isDue && isDone;
            return isDone;
        }
        finally
        {
            calls.Release();
        }
    }

    /// <summary>The end of a resync, where one ran: its content is durable on this disk, and is called by its new name.</summary>
    private async ValueTask CompleteResyncAsync()
    {
        if (!IsPartlyResynced)
        {
            return;
        }

        BlockStatus flushed = await disk.FlushAsync();
        if (flushed != BlockStatus.Ok)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the filled disk cannot be flushed: {flushed}");
        }

        try
        {
            await lineage!.CompleteResyncAsync();
        }
        catch (IOException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the lineage cannot be stored: {e.Message}", inner: e);
        }
    }
}
