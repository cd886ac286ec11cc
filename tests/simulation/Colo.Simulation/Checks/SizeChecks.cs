using Colo.Replication;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariant 16: a disk grows to the requested size, and no guest finds it smaller than before.</summary>
/// <remarks>The other checks cover the new space too, because <see cref="Registers"/> expects zeroes up to the largest size.</remarks>
internal sealed class SizeChecks(SimWorld world)
{
    private const string Promise = "16 a disk never shrinks";

    private long seenBytes;

    public void GuestConnected(long lengthBytes)
    {
        if (seenBytes > 0 && lengthBytes > seenBytes)
        {
            world.Coverage.Count("check:16 a guest sees a larger disk");
        }

        seenBytes = Math.Max(seenBytes, lengthBytes);
    }

    public void Promoted(Machine machine, long lengthBytes)
    {
        if (lengthBytes < seenBytes)
        {
            world.Violated(new(Promise, $"{machine.Node} is promoted with {lengthBytes} bytes, and a guest has seen {seenBytes}"));
        }
    }

    public void Opens(Machine machine, ReplicaSpec spec)
    {
        long mapBytes = machine.Lineage!.GrainCount * LineageFiles.GrainBytes;
        if (!world.IsDeadAgent(machine) && (machine.Medium!.LengthBytes != spec.SizeBytes || mapBytes != spec.SizeBytes))
        {
            world.Violated(new(
                "16 an interrupted growth is completed",
                $"{machine.Node} opens {spec.SizeBytes} bytes with a disk of {machine.Medium.LengthBytes} and a map of {mapBytes}"));
        }
    }

    /// <summary>True if all recorded copies have the size of the spec, or that which was reached before an impossible request.</summary>
    public bool HasGrown() => world.Arbiter.Record is { } record
        && world.Machine(record.Primary).Medium?.LengthBytes is { } bytes && world.Copies.All(copy => copy.Medium?.LengthBytes == bytes)
        && (bytes == world.Volume.Spec.Size.Bytes || world.Volume.Spec.Size.Bytes > world.Profile.DiskBytes);
}
