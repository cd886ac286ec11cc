using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Ends a seed with checksums. A verify repairs what has a good copy, and a power loss must uncover nothing.</summary>
internal sealed class ChecksumEnding(SimWorld world, SimProcess watcher, TimeSpan limit)
{
    private const string Covered = "33 an idle copy is covered";

    private Machine[] Copies => world.Copies;

    private bool IsProtected => world.Operator!.Situation == VolumeState.Protected;

    public async Task RepairAsync()
    {
        world.Intent = world.Intent with { Verify = "last verify" };
        await UntilAsync(
            () => world.Intent.Verify is null && !world.Verifies.IsRunning(Copies[0]), "14 recovery", "the last verify has not ended");
        foreach (int block in world.Damage.EverDamaged.Where(block => Copies.DistinctBy(copy => IsBad(copy, block)).Count() > 1))
        {
            string node = Copies.First(copy => IsBad(copy, block)).Node;
            world.Violated(new(DamageChecks.GoodCopyStays, $"the last verify has left block {block} of {node} damaged"));
        }

        world.Coverage.Count("check:32 repaired");
    }

    public async Task LosePowerAsync()
    {
        world.CheckedPromises = promise => promise[..2] is "29" or "30" or "32" or "33";
        foreach (Guest guest in world.Guests)
        {
            guest.Process.Kill();
        }

        Dice dice = world.NewDice("last faults");
        if (dice.Chance(0.3) && dice.Pick(Copies) is { Medium.Checksums: { } file, State.HasChecksums: true })
        {
            // No later write stores these checksums again.
            file.FailsNextFlush = true;
            await watcher.Time.DelayAsync(Schedule.OldSnapshot);
            world.Coverage.Count(file.FailsNextFlush ? "case:the checksums were stored already" : "case:a flush of the checksums fails");
            file.FailsNextFlush = false;
        }

        // Checksums whose file has failed stay off or unstored until the next open.
        Power power = new(world, "last power loss");
        foreach (Machine machine in Copies.Where(m => m.Disk.Errors > 0))
        {
            power.Kill(machine);
            power.StartAgent(machine);
        }

        await UntilAsync(() => IsProtected && Copies.All(DamageChecks.IsCovered), Covered, "a copy is not covered");
        await ScrubAsync();
        await UntilAsync(() => Copies.All(IsStoredAsCovered), Covered, "an extent stays in the log");
        Machine[] copies = Copies;
        Array.ForEach(copies, power.Off);
        Array.ForEach(copies, power.On);
        await UntilAsync(() => copies.All(copy => DamageChecks.ChecksumsOf(copy) is not null), Covered, "a copy is not open again");
        await ScrubAsync();
        if (copies.FirstOrDefault(copy => DamageChecks.ChecksumsOf(copy) is not null && !DamageChecks.IsCovered(copy)) is { } uncovered)
        {
            world.Violated(new(Covered, $"a power loss has uncovered {uncovered.Node}"));
        }

        world.Coverage.Count("check:33 covered");
    }

    private static bool IsBad(Machine copy, int block) =>
        copy.Medium!.Damage.IsVisible(block) || DamageChecks.ChecksumsOf(copy)?.HasDamage(DamageChecks.RangeOf(block)) == true;

    /// <summary>Damage of the file may be unnoticed so far, so it is undone.</summary>
    private static bool IsStoredAsCovered(Machine copy)
    {
        Medium file = copy.Medium!.Checksums!;
        file.Damage.Undo(_ => true);
        return DamageChecks.IsCovered(copy) && ChecksumHeader.Parse(file.Block(0).ToArray())?.Uncovered.Any() == false;
    }

    private async Task ScrubAsync()
    {
        foreach (Machine copy in Copies.Where(copy => DamageChecks.ChecksumsOf(copy) is not null))
        {
            // The read never ends if its agent is killed.
            await Task.WhenAny(
                world.Damage.ScrubAsync(copy, new(0, copy.Medium!.LengthBytes)), watcher.Time.DelayAsync(TimeSpan.FromSeconds(1)));
            world.Damage.Look(copy);
        }
    }

    private async Task UntilAsync(Func<bool> isMet, string promise, string failure)
    {
        for (TimeSpan end = world.Engine.Elapsed + limit; !isMet();)
        {
            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(250));
            if (world.Engine.Elapsed > end)
            {
                world.Violated(new(promise, $"{failure}: {world.Operator!.Message}: {world.Arbiter.Record}"));
            }
        }
    }
}
