using Colo.Blocks;

namespace Colo.Replication;

/// <summary>If no copy can restore lost writes, a flush of the guest fails. Like Linux, this reports an earlier loss once.</summary>
internal sealed class LossReport(PrimaryContext context, OwnDisk disk)
{
    private volatile Report state = context.Options.HasUnreportedLoss ? Report.Due : Report.None;

    private enum Report
    {
        None,

        /// <summary>A flush failed before the open.</summary>
        Due,

        /// <summary>A flush of the guest has failed, and the guest has not written since.</summary>
        Delivered,
    }

    /// <summary>The disk has failed a flush, but the guest has not seen an error for its latest writes.</summary>
    public bool IsDue => state is var now && (now == Report.Due || (now == Report.None && disk.HasFailedFlush));

    public BlockStatus AnswerFlush(GuestConnection guest, BlockStatus status)
    {
        bool isLost = status == BlockStatus.Ok && state == Report.Due;
        status = isLost ? BlockStatus.IoError : status;
        if (isLost && !guest.IsOwn)
        {
            disk.ReportError(status, "the disk failed a flush, and no other copy had the unflushed writes");
        }

        if (status is not (BlockStatus.Ok or BlockStatus.Shutdown) && guest is { IsOwn: false, HasEnded: false })
        {
            ForgetIfDue(Interlocked.Exchange(ref state, Report.Delivered));
        }

        return status;
    }

    public void NoteGuestWrite()
    {
        // Skip a redundant store, so that the cache line stays shared between the writers.
        if (state == Report.Delivered)
        {
            state = Report.None;
        }
    }

    /// <summary>The writes that were lost before the open have been copied back.</summary>
    public void Cancel() => ForgetIfDue(Interlocked.CompareExchange(ref state, Report.None, Report.Due));

    private void ForgetIfDue(Report former)
    {
        if (former == Report.Due)
        {
            context.Tasks.Own(context.Options.ForgetLossAsync());
        }
    }
}
