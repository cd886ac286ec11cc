using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariants 1 and 8: checks every change of the volume record.</summary>
internal sealed class RecordRules(Action<ViolationException> violated, Action<VolumeRecord> inSync, SimWorld world)
{
    /// <param name="before">The record that the product wrote last.</param>
    /// <param name="replaced">The stored record. After a fault it may be missing or outdated.</param>
    /// <param name="now">The new record.</param>
    public void Changed(VolumeRecord? before, VolumeRecord? replaced, VolumeRecord now)
    {
        bool isAccepted = before is not null && world.Forced.IsAccepted(before, replaced, now);
        world.Forced.Changes(before, now);
        world.Verifies.Changes(before, now);
        if (before is null)
        {
            return;
        }

        if (now.Term < before.Term)
        {
            violated(new("1 terms never go back", $"{before} became {now}"));
        }
        else if (now.Term == before.Term && now.Primary != before.Primary)
        {
            violated(new("1 one primary per term", $"{before} became {now}"));
        }
        else if (now.Term > before.Term && (now.Primary != before.Secondary || before.SecondaryState != SecondaryState.InSync)
            && !isAccepted)
        {
            violated(new("8 only an InSync secondary is promoted", $"{before} became {now}"));
        }

        if (now.SecondaryState == SecondaryState.InSync && before.SecondaryState != SecondaryState.InSync && now.Term == before.Term)
        {
            inSync(now);
        }
    }
}
