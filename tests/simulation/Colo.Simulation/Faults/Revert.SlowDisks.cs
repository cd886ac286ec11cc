using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Disks that are healthy but slow. They must not cost the volume its second copy.</summary>
internal sealed partial class Revert
{
    /// <summary>The speed of the slow disk. A resync has four chunks in flight.</summary>
    private const double ChunksPerPeerTimeout = 10;

    /// <summary>The speed of the disks during a burst. One write can be larger than the smallest window.</summary>
    private const double WindowsPerPeerTimeout = 24;

    private async Task ResyncToSlowDiskAsync()
    {
        (Machine target, Profile profile) = (Secondary, world.Profile);
        await CoolAsync();
        world.Coverage.Count($"fault:{fault.Kind}");
        target.Disk.FlushTime = FlushTimeOf(target, ChunksPerPeerTimeout * profile.ResyncChunkBytes, "a resync");
        world.Intent = world.Intent with { Resync = target.Node };
        await UntilAsync(() => !IsInSync, StepPollPause);
        await UntilAsync(() => IsInSync);
        target.Disk.FlushTime = null;
        PauseGuests(false);
    }

    private async Task WriteBurstAsync()
    {
        Machine[] machines = [Primary, Secondary];
        await CoolAsync();
        world.Coverage.Count($"fault:{fault.Kind}");
        double speed = WindowsPerPeerTimeout * Profile.PacedWindowBytes;
        Array.ForEach(machines, machine => machine.Disk.FlushTime = FlushTimeOf(machine, speed, "a primary"));
        SetBursting(true);
        PauseGuests(false);
        await process.Time.DelayAsync(fault.Lasts);
        SetBursting(false);
        Array.ForEach(machines, machine => machine.Disk.FlushTime = null);

        void SetBursting(bool isBursting)
        {
            foreach (Guests.Guest guest in world.Guests)
            {
                guest.IsBursting = isBursting;
            }
        }
    }

    private async Task SlowFlushBesidePowerLossAsync()
    {
        (Machine slow, Machine rebooted) = dice.Chance(0.5) ? (Primary, Secondary) : (Secondary, Primary);
        if (!await UntilAsync(() => IsInSync && rebooted.Medium!.DirtySectors().Length > 0))
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        power.Off(rebooted);
        if (slow == Secondary && dice.Chance(0.5) && await UntilAsync(() => Primary == slow, StepPollPause))
        {
            world.Coverage.Count("case:the disk of a candidate stalls before its promotion");
        }

        (slow.Disk.Hangs, slow.Disk.ProbeResponds) = (true, dice.Chance(0.5));
        power.On(rebooted);
        await process.Time.DelayAsync(fault.Lasts);
        if (slow == Secondary && dice.Chance(0.5))
        {
            world.Coverage.Count("case:the agent of a slow secondary restarts");
            power.Kill(slow);
            await process.Time.DelayAsync(SlowSecondary);
            slow.Disk.EndHang();
            power.StartAgent(slow);
        }

        if (Primary == rebooted && Record.SecondaryState != SecondaryState.InSync)
        {
            world.Violated(new("8 a complete copy that is slow stays InSync", $"{rebooted.Node} lost power, but serves alone"));
        }

        slow.Disk.EndHang();
        await UntilAsync(() => IsInSync);
    }

    private async Task FillQueueAsync()
    {
        await CoolAsync();
        (Machine primary, long term) = (Primary, Record.Term);
        world.Coverage.Count($"fault:{fault.Kind}");
        primary.Disk.SeekTime = fault.Lasts / Guests.Guest.MaxInFlight;
        world.Guests.Single(g => g.Node == primary.Node).FillQueue(withReads: dice.Chance(0.5));
        await process.Time.DelayAsync(fault.Lasts);
        primary.Disk.SeekTime = default;
        PauseGuests(false);
        if (Record.Term != term)
        {
            world.Violated(new("3 a long queue on a healthy disk causes no failover", $"{Record}"));
        }
    }

    private async Task StallPrimaryAsync()
    {
        (DiskFaults disk, long term, ReplicatedVolumeSpec spec) = (Primary.Disk, Record.Term, world.Volume.Spec);
        world.Coverage.Count($"fault:{fault.Kind}");
        world.SetMode(VolumeMode.MicroCheckpoint);
        (disk.Hangs, disk.ProbeResponds) = (true, dice.Chance(0.5));
        if (dice.Chance(0.5))
        {
            world.Coverage.Count("case:a primary loses its link while its disk stalls");
            (Secondary.NeverDiesInFlush, bool before) = (true, Secondary.NeverDiesInFlush);
            power.Kill(Secondary);
            Secondary.NeverDiesInFlush = before;
            power.StartAgent(Secondary);
        }
        else if (dice.Chance(0.5))
        {
            await FailStalledDiskAsync(disk, term);
            world.SetMode(spec.Mode);
            return;
        }

        await process.Time.DelayAsync(fault.Lasts);

        // The disk answers again, but the primary needs a moment before it can serve alone.
        string node = Primary.Node;
        world.Network.Cut(node, SimArbiter.Node);
        disk.EndHang();
        await process.Time.DelayAsync(SlowSecondary);
        world.Network.Heal(node, SimArbiter.Node);
        await UntilAsync(() => IsInSync);
        if (Record.Term != term)
        {
            world.Violated(new("3 a disk that is only slow causes no failover to the last checkpoint", $"{Record}"));
        }

        world.SetMode(spec.Mode);
    }

    private async Task FailStalledDiskAsync(DiskFaults disk, long term)
    {
        await process.Time.DelayAsync(fault.Lasts);
        world.Coverage.Count("case:a stalled disk fails");
        disk.FlushFails = 1;
        disk.EndHang();
        if (await UntilAsync(() => disk.HasFailedFlush) && IsInSync && !await UntilAsync(() => Record.Term != term))
        {
            world.Violated(new("14 no failover waits for a disk that has failed", $"{Record}"));
        }

        disk.FlushFails = 0;
        await UntilAsync(() => IsInSync);
    }

    /// <summary>Also checks that no flush takes longer than the peer timeout.</summary>
    private Func<long, TimeSpan> FlushTimeOf(Machine machine, double bytesPerPeerTimeout, string writer) => bytes =>
    {
        TimeSpan takes = world.Profile.PeerTimeout * (bytes / bytesPerPeerTimeout);
        if (takes > world.Profile.PeerTimeout)
        {
            world.Violated(new($"12 {writer} limits its unflushed data", $"a flush on {machine.Node} takes {takes.TotalSeconds:0.0} s"));
        }

        return takes;
    };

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
