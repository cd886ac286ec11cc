using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The next step of a volume toward the nodes of its <see cref="DiskGroup"/>. Only a secondary moves, by a <see cref="Replacement"/>.
/// A primary on the wrong node is switched over first.
/// </summary>
/// <param name="Message">The reason for the step, or for the wait if there is no step.</param>
internal sealed record Gathering(string Message)
{
    public bool SwitchesOver { get; private init; }

    public string? NewSecondary { get; private init; }

    /// <summary>The primary belongs on the VM's node until the other copy has left an avoided node, even during a drain.</summary>
    public bool StaysWithVm { get; private init; }

    /// <summary>Null if the volume stays on its nodes.</summary>
    public static Gathering? Of(VolumeInput input, VolumeRecord record)
    {
        if (input.Candidates is null || input.IsSiteShutDown || input.Group?.With(input.Metadata.Name, record) is not { } group
            || group is { IsApart: false, ReasonToLeave: null })
        {
            return null;
        }

        if (group.Destination(input.Candidates, out string refusal) is not [_, _] pair)
        {
            return group.IsApart ? new(refusal) : null;
        }

        if (!group.IsApart && !group.GainsBy(pair))
        {
            return null;
        }

        string goal = $"the disks of the VM {group.Vm} move to {pair[0]} and {pair[1]}"
            + (group.ReasonToLeave is { } reason ? $" ({reason})" : "");
        Gathering step = new(goal) { StaysWithVm = !group.IsApart && pair.Contains(group.VmNode) };
        if (pair.Contains(record.Secondary))
        {
            return pair.Contains(record.Primary) ? null : step with { SwitchesOver = record.Primary != group.VmNode };
        }

        string? target = pair.FirstOrDefault(node => Replacement.Target(input, record, node, out _) == node);
        string? obstacle = target is null ? "neither can take its secondary now" : ObstacleTo(input, record, group, target);
        return obstacle is null
            ? step with { NewSecondary = target }
            : new($"{goal}. {input.Metadata.Name} waits, because {obstacle}");
    }

    /// <summary>The node that the group prefers for a secondary that must be replaced anyway, or null.</summary>
    public static string? Successor(VolumeInput input, VolumeRecord record) => input.Group?.With(input.Metadata.Name, record)
        .Destination([.. input.Candidates!.Where(node => node.Name != record.Secondary)], out _)
        .FirstOrDefault(node => node != record.Primary);

    /// <summary>A lost secondary is replaced too. So no condition may require that this volume is in sync.</summary>
    private static string? ObstacleTo(VolumeInput input, VolumeRecord record, DiskGroup group, string target)
    {
        GroupDisk[] present = [.. group.Disks.Where(disk => disk.IsOn(target))];
        return record.Secondary == group.VmNode
            || (record.Secondary != group.StandbyNode && input.Replica(record.Secondary)?.SinceGuest < Replacement.GoneGrace)
                ? $"a guest uses it on {record.Secondary}"
            : input.Replica(record.Primary) is not { } primary || !Replacement.MayLeaveSecondary(record, primary) || NeedsItsCopy(primary)
                ? $"its primary may need the copy on {record.Secondary}"
            : present.Length > 0 && !present.Any(disk => disk.Primary == target || disk.IsInSync)
                ? $"{present[0].Name} is not in sync on {target} yet"
            : null;
    }

    internal static bool NeedsItsCopy(ObservedReplica primary)
    {
        bool isRepairing = primary.RecoversWrites || primary.CannotRepair || primary is { State: ReplicaState.Running, ResyncRatio: < 1 };
        return isRepairing || primary.Suspended || primary.RejectsSecondary || primary.PoolFailingFor is not null;
    }
}
