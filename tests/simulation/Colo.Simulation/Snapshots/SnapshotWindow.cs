using Colo.Simulation.Checks;
using Colo.Simulation.World;

namespace Colo.Simulation.Snapshots;

/// <summary>Invariants 22 and 23: the values that a snapshot may hold, from its request to its answer.</summary>
internal sealed class SnapshotWindow
{
    private readonly SimWorld world;
    private readonly string? history;
    private (Registers Values, long At) start;
    private bool isGroup;

    public SnapshotWindow(SimWorld world) =>
        (this.world, history, start) = (world, HistoryOf(world), (world.Registers.Copy(), world.Registers.Tick()));

    /// <summary>The other volume of the group has fixed its content now.</summary>
    public void NoteOtherMember() => (start, isGroup) = ((world.Registers.Copy(), world.Registers.Tick()), true);

    /// <summary>Null if the volume itself may have lost writes meanwhile.</summary>
    public Func<int[], ViolationException?>? Close()
    {
        start.Values.AddUnsure(world.Registers, start.At);
        return history is not null && history == HistoryOf(world) ? Check : null;
    }

    private static string? HistoryOf(SimWorld world) =>
        world.Arbiter.Record is { } record
        && world.Machine(record.Primary) is { Agent.Volume.Primary: { } primary, HasLostWrites: false } machine
        && primary.Replica.Term.Value == record.Term && !primary.Replica.RecoversWrites
            ? $"{record.Term} {machine.Process!.Name} {machine.State!.Generation}"
            : null;

    private ViolationException? Check(int[] values)
    {
        string promise = isGroup ? "23 a group has one point in time" : "22 a snapshot holds the acknowledged writes";
        world.Coverage.Count($"check:{promise}");
        return values.Select((value, sector) =>
            value == Content.Unreadable ? null : start.Values.Check(sector, value, start.At, observes: false))
            .FirstOrDefault(fault => fault is not null) is { } first ? new(promise, first) : null;
    }
}
