using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Silent damage of a disk or of its checksums.</summary>
internal sealed partial class Injector
{
    private const int MaxDamagedBlocks = 12;

    private Action? BeginDamage(Fault fault, Machine machine, Machine other)
    {
        switch (fault.Kind)
        {
            case FaultKind.GuestsIdle:
                PauseGuests(true);
                return () => PauseGuests(false);
            case FaultKind.BlocksDamaged:
                When(() => CanProve(machine), TimeSpan.FromSeconds(15), _ => Damage(machine, PickBlocks(machine, other)));
                return Nothing;
            case FaultKind.BlocksDamagedOnBoth when PickBlocks(machine, other) is [_, ..] blocks:
                // Some blocks lose both copies. The neighbours of the others make a longer read fail on both.
                Damage(machine, blocks);
                Damage(other, [.. blocks.Select(block => block + dice.Below(2))]);
                return Nothing;
            case FaultKind.BlocksDamagedWhileDegraded when world.Arbiter.Record is { Secondary.Length: > 0 } record:
                (Machine primary, Machine secondary) = (world.Machine(record.Primary), world.Machine(record.Secondary));
                power.Kill(secondary);
                return () =>
                {
                    Damage(primary, PickBlocks(primary, secondary));
                    power.StartAgent(secondary);
                };
            case FaultKind.ChecksumsDamaged when machine.Medium is { Checksums: { } file } disk:
                int page = dice.Below(file.Blocks);
                world.Damage.Excuse(disk, "its checksums are damaged too", _ => true);
                return TryDamage(file, page) ? Nothing : null;
            default:
                return null;
        }
    }

    /// <summary>A closed copy is judged when it opens.</summary>
    private static bool CanProve(Machine machine) =>
        machine.Medium is { Checksums.Damage.IsEmpty: true } && (!machine.IsRunning || DamageChecks.IsCovered(machine));

    private void PauseGuests(bool isPaused)
    {
        foreach (Guests.Guest guest in world.Guests)
        {
            guest.IsPaused = isPaused;
        }
    }

    /// <summary>Prefers the blocks that the guest uses most, and those that a resync must copy.</summary>
    private int[] PickBlocks(Machine machine, Machine other)
    {
        if (machine.Medium is not { } disk)
        {
            return [];
        }

        int[] written = [.. Enumerable.Range(0, disk.Blocks).Where(block => !disk.Block(block).IsAllZero())];
        int[] newer = [.. written.Where(block => other.Medium is { } peer && !peer.Block(block).SequenceEqual(disk.Block(block)))];
        int[][] groups = [.. new[] { written, written[..((written.Length + 7) / 8)], newer }.Where(group => group.Length > 0)];
        return groups.Length == 0 ? []
            : [.. Enumerable.Range(0, 1 + dice.Below(MaxDamagedBlocks)).Select(_ => dice.Pick(dice.Pick(groups)))];
    }

    private void Damage(Machine machine, int[] blocks)
    {
        foreach (int block in CanProve(machine) ? blocks : [])
        {
            if (machine.Medium is { } disk && block < disk.Blocks && !disk.Damage.Unchecked.Contains(block) && TryDamage(disk, block))
            {
                world.Trace.Log($"block {block} of {machine.Node} is damaged");
                world.Coverage.Count($"damage:{StateOf(machine)}");
                world.Damage.Suspect(disk, block);
            }
        }
    }

    private string StateOf(Machine machine) =>
        !machine.IsRunning ? "a closed copy"
        : machine.Agent!.Volume.Primary?.Replica is not { } primary ? IsInSync(machine) ? "a secondary in sync" : "an outdated secondary"
        : world.Arbiter.Record is { NextSecondary.Length: > 0 } ? "a primary in a move"
        : world.Volume.Spec.Replicas == 1 ? "a single copy"
        : primary.ResyncProgress is { State: ResyncState.Copying } ? "a primary in a resync"
        : $"a primary that is {primary.ServeState}";

    /// <summary>A hole has no place on the drive, and a page that is not written back yet would hide the damage.</summary>
    private bool TryDamage(Medium medium, int block)
    {
        if (medium.Block(block).IsAllZero() || !medium.IsStable(block))
        {
            return false;
        }

        byte[] wrong = medium.Block(block).ToArray();
        int kind = dice.Below(3);
        if (kind == 0)
        {
            wrong[dice.Below(wrong.Length)] ^= (byte)(1 << dice.Below(8));
        }
        else
        {
            (kind == 1 ? new byte[wrong.Length] : medium.Block((block + 1 + dice.Below(medium.Blocks - 1)) % medium.Blocks)).CopyTo(wrong);
        }

        foreach (int sector in Medium.SectorsOf(block))
        {
            medium.Damage.Add(sector, wrong.AsSpan(sector % Medium.BlockSectors * Medium.SectorBytes, Medium.SectorBytes));
        }

        return true;
    }
}
