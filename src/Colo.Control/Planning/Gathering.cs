using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The next step of a volume toward the nodes of its <see cref="DiskGroup"/>. Only a secondary moves, by a <see cref="Replacement"/>.
/// A primary on the wrong node is switched over first.
/// </summary>
/// <param name="Message">The reason for the step, or for the wait if there is no step.</param>
internal sealed record Gathering(string Message)
{
    /// <summary>The secondary that is to become the primary, or null.</summary>
    public string? NewPrimary { get; private init; }

    /// <summary>The secondary that is on the wrong node, or null.</summary>
    public string? Leaving { get; private init; }

    public string? NewSecondary { get; private init; }

    /// <summary>The primary belongs on the VM's node until the other copy has left an avoided node, even during a drain.</summary>
    public bool StaysWithVm { get; private init; }

    /// <summary>Null if the volume stays on its nodes.</summary>
    public static Gathering? Of(VolumeInput input, VolumeRecord record)
    {
        if (input.Candidates is null || input.IsSiteShutDown || input.Group?.With(input.Metadata.Name, record) is not { } group)
        {
            return null;
        }

        string refusal = "";
        IReadOnlyList<string> pair =
            group is { IsApart: false, ReasonToLeave: null } ? [] : group.Destination(input.Candidates, out refusal);
        if (pair is [_, _] && (group.IsApart || group.GainsBy(pair)))
        {
            string goal = $"the disks of the VM {group.Vm} move to {pair[0]} and {pair[1]}"
                + (group.ReasonToLeave is { } reason ? $" ({reason})" : "");
            return Toward(pair, new(goal) { StaysWithVm = !group.IsApart && pair.Contains(group.VmNode) }, input, record, group);
        }

        if (group.IsApart)
        {
            return new(refusal) { Leaving = StayingOf(record).LastOrDefault() };
        }

        // Otherwise the loss of the pair would leave no node with all disks.
        return input.Spec.Replicas > 2 && StayingOf(record) is [_, _] && group.DestinationOfThree(input.Candidates) is [.., var third] three
            ? Toward(three, new($"the third copies of the VM {group.Vm} move to {third}"), input, record, group)
            : null;
    }

    /// <summary>The node that the group prefers for a secondary that must be added or replaced anyway, or null.</summary>
    public static string? Successor(VolumeInput input, VolumeRecord record, string? leaving)
    {
        DiskGroup? group = input.Group?.With(input.Metadata.Name, record);
        NodeFacts[] nodes = [.. input.Candidates!.Where(node => node.Name != leaving)];
        return group?.Destination(nodes, out _).FirstOrDefault(node => !record.Names(node))
            ?? (input.Spec.Replicas > 2 ? group?.NodeBeside([record.Primary, .. record.Secondaries.Select(c => c.Node)], nodes) : null);
    }

    private static string[] StayingOf(VolumeRecord record) =>
        [.. record.Secondaries.Select(copy => copy.Node).Where(node => node != record.NextSecondary)];

    private static Gathering? Toward(IReadOnlyList<string> nodes, Gathering step, VolumeInput input, VolumeRecord record, DiskGroup group)
    {
        string[] secondaries = StayingOf(record);
        if (nodes.All(node => node == record.Primary || secondaries.Contains(node))
            || (secondaries is [_, ..] && secondaries.All(nodes.Contains)))
        {
            return nodes.Contains(record.Primary) ? null
                : step with { NewPrimary = record.Primary == group.VmNode ? null : nodes.First(secondaries.Contains) };
        }

        // All disks choose the same node to leave, so their third copies stay together.
        string leaving = secondaries.Where(node => !nodes.Contains(node)).Order(StringComparer.Ordinal)
            .MinBy(node => (node == group.VmNode, record.IsInSync(node), -group.WeightOf(node))) ?? "";
        string? target = nodes.FirstOrDefault(node => Replacement.Target(input, record, leaving, node, out _) == node);
        string? obstacle = target is null ? "none of them can take its secondary now" : ObstacleTo(input, record, group, leaving, target);
        return obstacle is null
            ? step with { Leaving = leaving, NewSecondary = target }
            : new($"{step.Message}. {input.Metadata.Name} waits, because {obstacle}") { Leaving = leaving };
    }

    /// <summary>A lost secondary is replaced too. So no condition may require that this volume is in sync.</summary>
    private static string? ObstacleTo(VolumeInput input, VolumeRecord record, DiskGroup group, string leaving, string target)
    {
        GroupDisk[] present = [.. group.Disks.Where(disk => disk.IsOn(target))];
        return leaving == group.VmNode || (leaving != group.StandbyNode && input.Replica(leaving)?.SinceGuest < Replacement.GoneGrace)
                ? $"a guest uses it on {leaving}"
            : input.Replica(record.Primary) is not { } primary || !Replacement.MayLeaveSecondary(record, primary) || NeedsItsCopy(primary)
                ? $"its primary may need the copy on {leaving}"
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
