using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Disks that are healthy but slow. They must not cost the volume its second copy.</summary>
internal sealed partial class Revert
{
    /// <summary>The speed of the slow disk. A resync has four chunks in flight.</summary>
    private const double ChunksPerPeerTimeout = 10;

    private async Task ResyncToSlowDiskAsync()
    {
        (Machine target, Profile profile) = (Secondary, world.Profile);
        await CoolAsync();
        world.Coverage.Count($"fault:{fault.Kind}");
        target.Disk.FlushTime = bytes =>
        {
            TimeSpan takes = profile.PeerTimeout * (bytes / ChunksPerPeerTimeout / profile.ResyncChunkBytes);
            if (takes > profile.PeerTimeout)
            {
                world.Violated(new("12 a resync limits its unflushed data", $"a flush on {target.Node} takes {takes.TotalSeconds:0.0} s"));
            }

            return takes;
        };
        world.Intent = world.Intent with { Resync = target.Node };
        await UntilAsync(() => !IsInSync, StepPollPause);
        await UntilAsync(() => IsInSync);
        target.Disk.FlushTime = null;
        PauseGuests(false);
    }

    private async Task SlowBothFlushesAsync()
    {
        (DiskFaults primary, DiskFaults secondary, long revision) = (Primary.Disk, Secondary.Disk, Record.Revision);
        TimeSpan? end = null;
        primary.FlushTime = secondary.FlushTime = _ =>
        {
            TimeSpan now = world.Engine.Elapsed;
            end ??= now + fault.Lasts;
            return end > now ? end.Value - now : default;
        };
        world.Coverage.Count($"fault:{fault.Kind}");
        await UntilAsync(() => world.Engine.Elapsed > end + world.Profile.PeerTimeout);
        primary.FlushTime = secondary.FlushTime = null;
        if (Record.Revision != revision)
        {
            world.Violated(new("14 a secondary that is as fast as its primary stays in sync", $"{Record}"));
        }
    }
}
