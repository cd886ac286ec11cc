using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Snapshots;

/// <summary>The end of a seed with snapshots. All copies must get each of them, and then a revert must survive a fault.</summary>
internal sealed class SnapshotEnding(SimWorld world, SimProcess watcher, TimeSpan limit)
{
    private const string Whole = "27 no guest sees a partly reverted disk";

    public async Task RunAsync()
    {
        if (!await SettleAsync() || world.Profile.HasDamage || world.Snapshots.Recorded.ToArray() is not [_, ..] recorded)
        {
            return;
        }

        // The other checks know only the guests' writes.
        world.CheckedPromises = promise => promise[..2] is "21" or "24" or "25" or "26" or "27";
        foreach (Guest guest in world.Guests)
        {
            guest.Process.Kill();
        }

        string id = world.Snapshots.RevertTo = world.NewDice("revert").Pick(recorded);
        new Injector(world, SnapshotFaults.OfRevert(world)).Begin();
        for (TimeSpan end = world.Engine.Elapsed + limit; !IsReverted(id) && world.Violation is null;)
        {
            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(20));
            if (world.Engine.Elapsed > end)
            {
                world.Violated(new(Whole, $"the revert has not ended: {world.Operator!.Message}: {world.Arbiter.Record}"));
            }
        }

        world.Coverage.Count("check:27 reverted");
        await SettleAsync();
    }

    private async Task<bool> SettleAsync()
    {
        for (TimeSpan end = world.Engine.Elapsed + limit; world.Engine.Elapsed < end;)
        {
            if (await AreAllProtectedAsync())
            {
                return true;
            }

            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(500));
        }

        IEnumerable<string> layers = world.Machines.Select(m => $"{m.Node}: {string.Join(", ", m.Agent?.Volume.Disk?.List() ?? [])}");
        world.Violated(
            new("26 all copies get each snapshot", $"{string.Join(", ", world.Snapshots.Objects)}; {string.Join("; ", layers)}"));
        return false;
    }

    /// <summary>No layer may be left over either.</summary>
    private async Task<bool> AreAllProtectedAsync()
    {
        string[] recorded = [.. world.Snapshots.Recorded];
        bool isDone = world.Arbiter.Record is not null && recorded.Length == world.Snapshots.Objects.Count;
        foreach (Machine machine in isDone ? CurrentCopies() : [])
        {
            isDone &= machine.State?.Layers.All(layer => layer is { IsComplete: true, Owner.Length: > 0 }) == true;
            foreach (string id in recorded)
            {
                isDone = isDone && await TryCheckAsync(machine, id, recorded[0]);
            }
        }

        return isDone;
    }

    /// <summary>The read never ends if its agent is killed.</summary>
    private async Task<bool> TryCheckAsync(Machine machine, string id, string otherId)
    {
        Task<bool> check = machine.IsRunning ? world.SnapshotChecks.TryCheckAsync(machine, id, otherId) : Task.FromResult(false);
        return await Task.WhenAny(check, watcher.Time.DelayAsync(TimeSpan.FromSeconds(5))) == check && await check;
    }

    private Machine[] CurrentCopies() => [.. world.Machines.Intersect(world.Copies)];

    /// <summary>Also checks each primary that would admit a guest now.</summary>
    private bool IsReverted(string id)
    {
        int[] wanted = world.SnapshotChecks.ContentOf(id)!;
        bool hasBegun = world.Coverage.Counts.ContainsKey(SnapshotFaults.Revert);
        foreach (Machine machine in CurrentCopies().Where(AdmitsGuests))
        {
            if ((hasBegun || machine.State!.FillRound > 0) && !Has(machine, wanted))
            {
                world.Violated(new(Whole, $"{machine.Node} admits guests, and differs from {id}"));
            }
        }

        return world.Arbiter.Record is { Fill.State: FillState.Complete, SecondaryState: SecondaryState.InSync } record
            && record.Candidates.Count == record.Secondaries.Count
            && CurrentCopies().All(machine => machine.State is { Fill: FillState.Complete } && Has(machine, wanted));
    }

    private static bool AdmitsGuests(Machine machine) => machine is { IsRunning: true, State.Fill: not FillState.Pending }
        && machine.Agent!.Volume.Primary?.Replica.ServeState is ServeState.Replicating or ServeState.Degraded;

    private static bool Has(Machine machine, int[] wanted) =>
        Content.ValuesOf(machine.Medium!.Content).Select((value, sector) => value == wanted.ElementAtOrDefault(sector)).All(same => same);
}
