using Colo.Contracts;

namespace Colo.Control;

/// <summary>The pending move of a volume with one copy. Its target becomes the secondary, and then the primary.</summary>
/// <param name="Target">Null: no node fits, and the reason says why.</param>
internal sealed record Relocation(string? Target, string Reason)
{
    public bool FollowsConsumer { get; private init; }

    /// <summary>Null if the copy should stay. A move whose cause has ended is abandoned.</summary>
    public static Relocation? Of(VolumeInput input, VolumeRecord record)
    {
        Relocation?[] moves = [Requested(input, record), Specified(input, record), Evacuating(input, record), Following(input, record)];
        return moves.OfType<Relocation>().OrderBy(move => move.Target is null).FirstOrDefault();
    }

    /// <summary>A request expires long before a large disk is copied. So status.targetPrimary keeps its node.</summary>
    public static Relocation? Requested(VolumeInput input, VolumeRecord record) =>
        (input.Intent.SwitchOverTo ?? input.TargetPrimaryBefore) is { Length: > 0 } node ? To(node, input, record, "requested") : null;

    private static Relocation? Specified(VolumeInput input, VolumeRecord record) =>
        input.Spec.Placement.PrimaryNode is { Length: > 0 } node && input.PrimaryNodeBefore is { } before && before != node
            ? To(node, input, record, $"placement.primaryNode is {node} now")
            : null;

    private static Relocation? Evacuating(VolumeInput input, VolumeRecord record) => input.Facts(record.Primary) switch
    {
        { Excluded: true } => To(node: null, input, record, $"{record.Primary} is excluded"),
        { Schedulable: false } => To(node: null, input, record, $"{record.Primary} is cordoned"),
        _ => null,
    };

    /// <summary>The spec does not require this move. So a node that does not fit is no obstacle to report.</summary>
    private static Relocation? Following(VolumeInput input, VolumeRecord record) =>
        FollowConsumer.NodeForSingleCopy(input, record) is { } node
        && To(node, input, record, $"the volume is used on {node}") is { Target: not null } move
            ? move with { FollowsConsumer = true }
            : null;

    /// <param name="node">Null: any other node.</param>
    private static Relocation? To(string? node, VolumeInput input, VolumeRecord record, string cause)
    {
        if (node == record.Primary)
        {
            return null;
        }

        // A copy that exists needs no more room, and survives a restart of its agent.
        if (record.Secondary.Length > 0 && IsWanted(record.Secondary) && KeepsSecondary(input, record))
        {
            return new(record.Secondary, cause);
        }

        if (input.Candidates is null)
        {
            return input.Replica(node!) is { IsAvailable: true } ? new(node, cause) : Refused($"{node} is unknown or unavailable");
        }

        NodeFacts[] nodes =
            [.. input.Candidates.Where(n => node is null ? !record.Names(n.Name) : n.Name == node).Select(input.WithIncomingData)];
        try
        {
            return nodes.Length == 0
                ? Refused(node is null ? "there is no other node" : $"there is no node {node}")
                : new(Placement.ChooseSingle(input.Uid, input.SpecWithSnapshots(record), nodes), cause);
        }
        catch (PlacementException e)
        {
            return Refused(e.Message);
        }

        bool IsWanted(string other) => node is null || node == other;

        Relocation Refused(string obstacle) => new(Target: null, $"the only copy cannot leave {record.Primary} ({cause}): {obstacle}");
    }

    private static bool KeepsSecondary(VolumeInput input, VolumeRecord record)
    {
        bool isGivenUp = input.Replica(record.Primary) is { } primary
            && Replacement.Due(input, record, primary, input.Replica(record.Secondary)) is not null;
        bool stays = input.Facts(record.Secondary) is { Schedulable: true, Excluded: false, IsRemoved: false };
        return input.Candidates is null || (stays && !isGivenUp);
    }
}
