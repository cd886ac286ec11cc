using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

internal sealed partial class Revert
{
    private const int HoleSectors = 8;

    /// <summary>One piece of a read repair. It succeeds each time, which must not count as progress.</summary>
    private const int AllocatedSectors = (1 << 20) / Medium.SectorBytes;

    /// <summary>Space may return for half of this time, so that no single repair is late.</summary>
    private const int SpacePeriodSeconds = 4;

    /// <summary>As in a front.</summary>
    private static readonly TimeSpan RepeatPause = TimeSpan.FromSeconds(1);

    /// <summary>The guest repeats a write that ends in a hole. The primary must move before a front would give up.</summary>
    private async Task KeepPoolFullAsync()
    {
        await CoolAsync();
        (Machine full, long term) = (Primary, Record.Term);
        Guest guest = world.Guests.Single(g => g.Node == full.Node);
        int hole = full.Medium!.LengthBytes > AllocatedSectors * Medium.SectorBytes ? AllocatedSectors : 0;
        guest.Write(hole, HoleSectors, zeroes: true);
        await process.Time.DelayAsync(RepeatPause);

        world.Coverage.Count($"fault:{fault.Kind}");
        (bool zeroes, bool spaceReturns) = (dice.Chance(0.5), dice.Chance(0.5));
        for (TimeSpan waited = default; Record.Term == term && waited < fault.Lasts; waited += RepeatPause)
        {
            bool hasSpace = spaceReturns && waited.Seconds % SpacePeriodSeconds >= SpacePeriodSeconds / 2;
            full.Disk.AllocatedBytes = hasSpace ? null : hole * Medium.SectorBytes;
            guest.Write(0, hole + HoleSectors, zeroes);
            await process.Time.DelayAsync(RepeatPause);
        }

        if (Record.Term == term)
        {
            world.Violated(new("14 a primary leaves a pool that stays full", $"{Record}"));
        }

        full.Disk.AllocatedBytes = null;
        PauseGuests(false);
    }
}
