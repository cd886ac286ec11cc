using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

internal sealed partial class Revert
{
    private const int JournalEntryBytes = JournalFormat.AppendBytes / 2;

    private async Task CutJournalAsync()
    {
        await CoolAsync();
        (Machine primary, Machine secondary) = (Primary, Secondary);
        long writes = primary.Medium!.Writes + secondary.Medium!.Writes;
        PauseGuests(false);
        world.Guests.Single(g => g.Node == primary.Node).WriteBurst();
        if (await UntilAsync(() => primary.Medium.Writes + secondary.Medium.Writes > writes, StepPollPause) && IsInSync
            && primary.Journal is { } journal)
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            power.Kill(primary);
            int entries = 1 + ((journal.Count - JournalFormat.LengthOf(0)) / JournalEntryBytes);
            int lostBytes = (dice.Chance(0.5) ? entries : 1 + dice.Below(entries)) * JournalEntryBytes;
            journal.RemoveRange(journal.Count - lostBytes, lostBytes);
            await process.Time.DelayAsync(fault.Lasts);
            power.StartAgent(primary);
        }
    }

    private async Task ShutDownBothAsync()
    {
        PauseGuests(true);
        await DelayAsync(3, 4);
        if (IsInSync)
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            (Machine first, Machine second) = fault.Node == Record.Primary ? (Primary, Secondary) : (Secondary, Primary);
            TimeSpan gap = dice.Chance(0.5) ? fault.Lasts : dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(5));
            VolumeRecord before = Record;

            // A real agent pushes this report. The simulated operator must poll it.
            first.Agent!.IsStopping = true;
            await DelayAsync(2, 3);

            // If such a secondary stayed InSync and returned first, a failover would discard the writes after its checkpoint.
            bool mayBecomeStale = !world.Profile.IsLatestWrite && first == Secondary && world.Checkpoints.HasChangedSince(first);
            Task stopped = StopAsync(first);
            await process.Time.DelayAsync(gap);
            await Task.WhenAll(stopped, StopAsync(second));

            // The control plane may replace a copy that stays away, or discard the writes after a checkpoint.
            // It awaits a stopped primary for 30 s after its last answer, and then fails over.
            mayBecomeStale |= Record.Term > before.Term && gap > TimeSpan.FromSeconds(28);
            if (Record.SecondaryState != SecondaryState.InSync && Record.RollbackTerm == before.RollbackTerm && !world.Profile.HasSpareNode
                && !mayBecomeStale)
            {
                world.Violated(new("9 an orderly stop of both leaves both in sync", $"{first.Node} stopped {gap} earlier: {Record}"));
            }

            if (dice.Chance(0.5))
            {
                power.Off(first);
                power.Off(second);
                power.On(second);
                power.On(first);
            }

            power.StartAgent(second);
            power.StartAgent(first);
        }

        PauseGuests(false);
    }
}
