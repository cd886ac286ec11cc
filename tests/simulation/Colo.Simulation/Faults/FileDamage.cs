using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Damages or replaces the files of a closed replica.</summary>
internal sealed class FileDamage(SimWorld world)
{
    private int files = 1;

    /// <summary>True if no other copy has every write. The product cannot survive damage to this one.</summary>
    public bool IsOnlyCopy(Machine machine) =>
        world.Arbiter.Record is not { } record || (record.Primary == machine.Node && (record.SecondaryState != SecondaryState.InSync
            || world.Machine(record.Secondary).Lineage?.Record.Knows(record.Content) == false));

    /// <summary>True if the record names it as primary or as InSync secondary.</summary>
    public bool IsReliedOn(Machine machine) => new[] { world.Arbiter.Record, world.Arbiter.Stored }
        .Any(record => record is not null && (record.Primary == machine.Node || record.IsInSync(machine.Node)));

    /// <summary>Replaces the disk file with a copy of it.</summary>
    public void Restore(Machine machine) => machine.DiskIdentity = $"disk {++files}";

    /// <summary>Replaces disk and lineage with those of another volume.</summary>
    public void BecomeForeign(Machine machine)
    {
        GenerationId[] others = [world.NextContent(), world.NextContent()];
        machine.Medium = new Medium(machine.Medium!.LengthBytes, world.Profile.DiskBytes);
        machine.Medium.Generations.UnionWith(others);
        if (machine.Lineage is { } own)
        {
            machine.Lineage = new LineageFiles(machine.Medium.LengthBytes)
            {
                Record = new LineageRecord { Current = others[0], History = [others[1]], Term = own.Record.Term,
                    Writes = own.Record.Writes + 100 },
            };
        }
    }

    public bool CanRot(FaultKind kind, Machine machine) => machine.State is not null && !IsOnlyCopy(machine) && kind switch
    {
        FaultKind.StateRots => true,
        FaultKind.BuffersRot => machine.Buffers.Record != EpochRecord.None,
        _ => machine.Lineage is not null,
    };

    public void Rot(FaultKind kind, Machine machine, Dice dice)
    {
        switch (kind)
        {
            case FaultKind.StateRots:
                machine.IsStateRotten = true;
                break;
            case FaultKind.BuffersRot:
                machine.Buffers.IsRotten = true;
                break;
            case FaultKind.LineageRots:
                machine.Lineage!.IsRecordRotten = true;
                break;
            case FaultKind.ActivityRots:
                machine.Lineage!.IsActivityRotten = true;
                break;
            default:
                world.Coverage.Count($"case:the map rots {(machine.Lineage!.Record.Base.IsNone ? "unused" : "in use")}");
                machine.Lineage.RotMap(dice);
                break;
        }
    }
}
