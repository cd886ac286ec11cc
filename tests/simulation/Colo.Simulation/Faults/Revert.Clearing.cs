using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

internal sealed partial class Revert
{
    /// <summary>The clearing is the first flush that follows a whole interval without a write.</summary>
    private async Task WriteDuringClearingAsync()
    {
        (Machine primary, Machine secondary, long attaches) = (Primary, Secondary, Primary.Attaches);
        Guests.Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        PauseGuests(true);
        guest.WriteBurst();
        await DelayAsync(10.1, 10.2);

        bool isClearing = false;
        primary.BeforeRemoteFlush = () => isClearing = true;
        secondary.Disk.FlushTime = _ => fault.Lasts;
        if (await UntilAsync(() => isClearing))
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            long writes = secondary.Medium!.Writes;
            guest.WriteBurst();
            await process.Time.DelayAsync(2 * fault.Lasts);
            if (IsInSync && Primary == primary && primary.Attaches == attaches && secondary.Medium.Writes > writes
                && !primary.Lineage!.IsHot(0))
            {
                world.Violated(new("5 a write during a clearing keeps its extent in the log", $"{primary.Node} has cleared extent 0"));
            }
        }

        (primary.BeforeRemoteFlush, secondary.Disk.FlushTime) = (null, null);
        PauseGuests(false);
    }
}
