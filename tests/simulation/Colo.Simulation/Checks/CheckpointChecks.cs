using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Remembers the secondary's disk at each checkpoint. It must hold every write that was acknowledged before the request (invariant 4). The
/// secondary VM and a failover to the checkpoint must see exactly this content (invariants 3 and 7).
/// </summary>
internal sealed class CheckpointChecks(SimWorld world, Registers registers)
{
    private readonly Dictionary<string, (long Epoch, int[] Values)> last = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int[]> atStart = new(StringComparer.Ordinal);
    private SimProcess? asker;
    private long askedAt = -1;
    private bool hasSwapped;
    private string? wrong;

    /// <summary>The model when the primary lost its secondary during a checkpoint. A later flush removes values from the other.</summary>
    private Registers? atLoss;

    public bool IsRunning(Machine machine) => askedAt >= 0 && asker is { IsDead: false } && asker == machine.Process;

    public void Asked(Machine machine)
    {
        if (IsRunning(machine))
        {
            // A former leader may ask at the same time. The earlier call is checked.
            world.Coverage.Count("case:two checkpoints are requested at once");
            return;
        }

        asker = machine.Process;
        askedAt = registers.Tick();
        (wrong, hasSwapped, atLoss) = (null, false, null);
    }

    public void Failed() => (asker, atLoss) = (null, null);

    /// <summary>A frozen secondary may still complete the checkpoint when it wakes up.</summary>
    public void Suspended(Machine machine) => atLoss = IsRunning(machine) ? registers.Copy() : atLoss;

    /// <summary>Called when the secondary has swapped its buffers.</summary>
    public void Closed(Machine machine, SecondaryReplica replica)
    {
        if (replica.Follower is not null)
        {
            // A trigger does not come from the primary, so it proves nothing about the copy. The VM checks its view by itself.
            return;
        }

        int[] values = Content.ValuesOf(machine.Medium!.Content);
        last[machine.Node] = (replica.Epoch, values);
        atStart.Remove(machine.Node);
        hasSwapped = true;
        world.Forced.Closed(machine.Node);
        wrong = askedAt < 0
            ? null
            : FirstWrong(registers) is { } found && (atLoss is null || FirstWrong(atLoss) is not null) ? found : null;

        string? FirstWrong(Registers model) => Enumerable.Range(0, values.Length).Except(machine.Medium.Rotten)
            .Select(s => model.Check(s, values[s], askedAt, observes: false)).FirstOrDefault(w => w is not null);
    }

    /// <summary>Called when the primary reports the checkpoint as complete.</summary>
    public void Confirmed(Machine machine, CheckpointReport report)
    {
        if (askedAt >= 0 && !hasSwapped)
        {
            wrong = "the secondary has taken no checkpoint";
        }

        if (wrong is not null)
        {
            world.Violated(new("4 a checkpoint holds every write of its epoch", $"epoch {report.Epoch} of {machine.Node}: {wrong}"));
        }

        (askedAt, atLoss) = (-1, null);
    }

    /// <summary>A secondary that is started for a resync keeps its current content. Only a forced failover may serve that.</summary>
    public void Started(Machine machine) => atStart[machine.Node] = Content.ValuesOf(machine.Medium!.Content);

    public bool Has(Machine machine) => last.ContainsKey(machine.Node);

    /// <summary>True if the secondary's disk differs from its last checkpoint.</summary>
    public bool HasChangedSince(Machine machine) =>
        Has(machine) && !last[machine.Node].Values.SequenceEqual(Content.ValuesOf(machine.Medium!.Content));

    /// <returns>The content that the guest must see.</returns>
    public IReadOnlyList<int> Promoted(Machine machine, int[]? values)
    {
        if (machine.State is { } state && state.ForcedTerm == state.Spec.Term && atStart.Remove(machine.Node, out int[]? kept))
        {
            last[machine.Node] = (-1, kept);
        }

        if (!last.TryGetValue(machine.Node, out (long Epoch, int[] Values) checkpoint))
        {
            world.Violated(new("3 failover gives the last checkpoint", $"{machine.Node} is promoted without a checkpoint"));
            return values ?? [];
        }

        for (int sector = 0; sector < values?.Length; sector++)
        {
            if (values[sector] != checkpoint.Values[sector])
            {
                world.Violated(new(
                    "3 failover gives the last checkpoint",
                    $"{machine.Node}, sector {sector}: {values[sector]} instead of {checkpoint.Values[sector]}"));
                break;
            }
        }

        return checkpoint.Values;
    }

    /// <summary>Reads as the secondary VM and compares with the last checkpoint.</summary>
    public async Task LookAsync(Machine machine, SecondaryReplica replica, int firstSector, int count)
    {
        long epoch = replica.Epoch;
        if (replica.HoldsCheckpoint && machine.Buffers.Record.Epoch == epoch + 1 && !world.IsDeadAgent(machine))
        {
            world.Violated(new("7 the view is the last checkpoint", $"{machine.Node}, epoch {epoch}: a restart opens the next buffers"));
        }

        // A rebuilt replica counts its epochs from the start, so its resync can have the number of an earlier checkpoint.
        byte[] buffer = new byte[count * Medium.SectorBytes];
        if (!replica.HoldsCheckpoint || !last.TryGetValue(machine.Node, out (long Epoch, int[] Values) checkpoint)
            || checkpoint.Epoch != epoch || replica.HoldsOlder
            || await replica.SecondaryVmDisk.ReadAsync((long)firstSector * Medium.SectorBytes, buffer) != BlockStatus.Ok
            || replica.Epoch != epoch || world.IsDeadAgent(machine)
            || machine.OpenDisk is { Reverted.Count: > 0, HasFailedFlush: false } || machine.Buffers.Files.Any(f => f.HasUnreportedError))
        {
            return;
        }

        world.Coverage.Count("check:view");
        int[] seen = Content.ValuesOf(buffer, firstSector);
        for (int i = 0; i < count; i++)
        {
            if (seen[i] != checkpoint.Values[firstSector + i])
            {
                world.Violated(new(
                    "7 the view is the last checkpoint",
                    $"{machine.Node}, epoch {epoch}, sector {firstSector + i}: {seen[i]} instead of {checkpoint.Values[firstSector + i]}"));
                return;
            }
        }
    }
}
