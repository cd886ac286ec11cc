using Colo.Blocks;

namespace Colo.Replication;

internal enum LossState
{
    None,

    /// <summary>The disk may have lost acknowledged writes before it was opened, and the secondary has them.</summary>
    Recovering,

    /// <summary>A recopy has been completed since the open. The secondary may be gone again.</summary>
    Recovered,

    /// <summary>The disk lost its cache, and this primary serves without a recopy. This lasts until the end of a resync.</summary>
    GivenUp,
}

/// <summary>The local disk can lose acknowledged writes until they are flushed. This tracks what becomes of those.</summary>
internal sealed class LostWrites(PrimaryContext context, OwnDisk disk, LossReport report, Reopening reopening)
{
    private volatile LossState outcome;

    /// <summary>The lineage stores Recovering, which must outlast a crash. An outcome counts once the lineage has ended it.</summary>
    public LossState State => CopyCondition.Of(disk.Lineage.Record).NeedsRecopy ? LossState.Recovering : outcome;

    /// <summary>Call this before the lineage stores the loss of the secondary.</summary>
    public void GiveUpIfMissing()
    {
        if (disk.Lineage.Record.MayMissWrites)
        {
            GiveUp();
            disk.ReportError(BlockStatus.IoError, $"{CopyFault.MissesWrites.Message}. The primary continues without them");
        }
    }

    /// <summary>Call this after a change of the lineage that may have given up writes.</summary>
    public void NoteChangeSince(LineageRecord before)
    {
        if (disk.Lineage.Record.Losses.LastUnrecovered > before.Losses.LastUnrecovered)
        {
            GiveUp();
        }
    }

    public void Recopied()
    {
        context.Tasks.Assert(disk.OutOfSync.InDoubt is null, "lost writes count as recovered only when no grain is in doubt");
        Interlocked.CompareExchange(ref outcome, LossState.Recovered, LossState.None);
        reopening.Reset();
        if (disk.Lineage.Record.MayMissWrites)
        {
            report.Cancel();
        }
    }

    public void Resynced()
    {
        context.Tasks.Assert(State != LossState.Recovering, "a primary overwrites its secondary only after it has given up lost writes");
        Interlocked.CompareExchange(ref outcome, LossState.None, LossState.GivenUp);
        reopening.Reset();
    }

    private void GiveUp()
    {
        context.Tasks.Assert(context.Serve.State != ServeState.Replicating, "lost writes are not given up while a secondary is attached");
        outcome = LossState.GivenUp;
    }
}
