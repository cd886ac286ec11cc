using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Compares the disks of two machines, except for sectors that a guest is writing.</summary>
internal static class EqualCopies
{
    /// <summary>False if the primary serves from its buffers, or if a primary's disk has failed in this run.</summary>
    public static bool AreComparable(SimWorld world, Machine primary, Machine secondary) =>
        primary is { IsRunning: true, Medium: not null, State.Promoting: false } && secondary is { Medium: not null }
        && primary.Medium.LengthBytes == secondary.Medium.LengthBytes
        && world.PrimaryDiskErrors == 0;

    /// <summary>Sectors of [first, end) that differ and were not being written at <paramref name="since"/> or later.</summary>
    /// <param name="stable">Compares with the secondary's stable storage instead of its page cache.</param>
    public static IEnumerable<int> Differing(
        SimWorld world, Machine primary, Machine secondary, int first, int end, bool stable, long since)
    {
        for (int sector = first; sector < end; sector++)
        {
            if (!primary.Medium!.Sector(sector)
                .SequenceEqual(stable ? secondary.Medium!.StableSector(sector) : secondary.Medium!.Sector(sector))
                && !world.Registers.IsWritten(sector, since))
            {
                yield return sector;
            }
        }
    }
}
