using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Adds and removes secondaries while the primary serves. A move adds its target, and removes the former copy when the record calls the
/// target InSync. The former copy is not stored. It is the one that has a reason to leave.
/// </summary>
internal sealed class Membership(VolumeInput input, VolumeRecord record, ObservedReplica primary)
{
    private readonly string next = record.NextSecondary;

    /// <summary>A single copy loses its last secondary through <see cref="SingleCopy"/>.</summary>
    private readonly int wanted = Math.Clamp(input.Spec.Replicas - 1, 1, VolumeRecord.MaxSecondaries - 1);

    private IEnumerable<ObservedReplica> Copies => record.Secondaries.Select(copy => input.Observed(copy.Node));

    /// <summary>Null unless the volume wants a further copy.</summary>
    public CopyStep? Add()
    {
        if (record.Secondaries.Count is 0 || record.Secondaries.Count >= wanted || !FurtherSecondaries.MayAttach(record, primary))
        {
            return null;
        }

        return FurtherSecondaries.AwaitUpgrade(input, record, "The third copy")
            ?? (Replacement.Target(input, record, leaving: null, out string refusal) is { } target
                ? Add(target, record.WithAdded(target), $"{target} gets the third copy")
                : new($"The third copy cannot be placed: {refusal}") { Shortfall = ConditionReason.NoPlacement });
    }

    /// <summary>Null if the first secondary is lost. It must be detached before a <see cref="Replacement"/>.</summary>
    public CopyStep? Replace(string former, string target, string reason)
    {
        string message = $"The secondary moves to {target}, because {reason}";
        bool isLost = IsLost(input.Observed(former));
        if (former != record.Secondary && !record.IsInSync(former) && (isLost || record.SecondaryState == SecondaryState.InSync))
        {
            return Add(target, record.Without(former).WithAdded(target), message);
        }

        return isLost ? null
            : !FurtherSecondaries.MayAttach(record, primary) ? new($"{message}. That begins when {former} is in sync")
            : FurtherSecondaries.AwaitUpgrade(input, record, $"{message}. That")
                ?? Add(target, record.WithAdded(target) with { NextSecondary = target }, message);
    }

    /// <summary>Continues a move, or removes a secondary that the volume does not need. Null if there is neither.</summary>
    public CopyStep? Reduce()
    {
        if (record.Secondaries.Count <= wanted)
        {
            string kept = $"The copy on {next} is no longer a move's target";
            return next.Length == 0 ? null : new(kept, new VolumeAction.ReplaceRecord(record, record with { NextSecondary = "" }, kept));
        }

        if (next.Length == 0)
        {
            return RemoveWorst(Copies, $"A copy is removed, because spec.replicas is {input.Spec.Replicas}");
        }

        string? gathered = Gathering.Of(input, record)?.Leaving;
        ObservedReplica[] leaving = [.. Copies.Where(copy => copy.Node != next && (copy.Node == gathered || IsDue(copy)))];
        ObservedReplica target = input.Observed(next);
        bool isWanted = record.Secondaries.Count - 1 - leaving.Length < wanted;

        // After a failover, the target may be the best copy that is left. It then takes the place of any worse one.
        bool isSpare = input.WantsSingleCopy || (!isWanted && record.Candidates.Count(node => node != next) >= wanted);
        string? cancel = isSpare ? "it is no longer needed" : ReasonToCancel(target);
        if (cancel is not null && ReasonToKeep(target) is null)
        {
            return Remove(target, $"The move to {next} is cancelled, because {cancel}");
        }

        IEnumerable<ObservedReplica> others = isWanted ? leaving : Copies.Where(copy => copy.Node != next);
        string message = $"The secondary moves to {next}";
        return record.IsInSync(next) ? RemoveWorst(others, $"{message}. The copy is complete")
            : others.Any(IsLost) ? RemoveWorst(others.Where(IsLost), message)
            : new(message);
    }

    /// <summary>A leftover on the target is deleted or set aside first, because the primary may reject its content.</summary>
    private CopyStep Add(string target, VolumeRecord changed, string message) => new(
        message,
        Replacement.Leftovers(input, record).FirstOrDefault(copy => copy.Node == target)
            ?? (VolumeAction)new VolumeAction.ReplaceRecord(record, changed, message));

    private bool IsDue(ObservedReplica copy) => Replacement.Due(input, record, primary, copy) is not null;

    private string? ReasonToCancel(ObservedReplica target) => target switch
    {
        _ when input.Facts(next) is not { Excluded: false, Schedulable: true, IsRemoved: false } => "that node takes no copies",

        // A cancelled move releases a drain. So it outlasts the restart of any of its agents.
        { IsAvailable: false } when target.Outage >= Replacement.GoneGrace => "that node is unavailable",
        _ when !(IsAttached(target) && target.IsUsable) && Replacement.GivesUpTarget(input, record) => "the copy keeps failing",
        _ => null,
    };

    private CopyStep RemoveWorst(IEnumerable<ObservedReplica> copies, string message)
    {
        IReadOnlyList<string> pair = input.Candidates is null
            ? []
            : input.Group?.With(input.Metadata.Name, record).Destination(input.Candidates, out _) ?? [];
        string?[] used =
        [
            input.Group?.VmNode, input.Group?.StandbyNode, input.Intent.SwitchOverTo, input.TargetPrimaryBefore,
            input.Spec.Placement.PrimaryNode, input.Spec.Placement.SecondaryNode, .. record.Consumers.Select(consumer => consumer.Node),
        ];
        ObservedReplica[] ranked =
        [
            .. copies.Reverse().OrderBy(copy => (
                record.IsInSync(copy.Node), CouldTakeOver(copy), !IsDue(copy), pair.Contains(copy.Node), used.Contains(copy.Node),
                ZoneOf(copy.Node) != ZoneOf(record.Primary))),
        ];
        return ranked.FirstOrDefault(copy => (ReasonToKeep(copy) ?? ReasonOfGuest(copy)) is null) is { } worst
            ? Remove(worst, message)
            : new($"{message}, but {ReasonToKeep(ranked[0]) ?? ReasonOfGuest(ranked[0])}");

        string? ZoneOf(string node) => input.Facts(node)?.Label(Placement.ZoneLabel);
    }

    /// <summary>
    /// The compare-and-swap proves that the other copies are still in sync. A partner that is not in sync is detached first, because
    /// the primary takes no other peer meanwhile.
    /// </summary>
    private CopyStep Remove(ObservedReplica copy, string message)
    {
        VolumeRecord rest = record.Without(copy.Node);
        rest = rest.Secondaries.Count > wanted ? rest : rest with { NextSecondary = "" };
        VolumeAction change = new VolumeAction.ReplaceRecord(record, rest, $"{message}. {copy.Node} is no longer a secondary");
        VolumeAction detach = Replacement.Detach(record, primary, copy.Node);
        return !IsAttached(copy) ? new(message, change)
            : record.SecondaryState != SecondaryState.InSync ? new(message, detach)
            : primary.IsAgentOutdated ? new(message, change)
            : new(message, change, detach);
    }

    /// <summary>Null if the volume is as safe without the copy as it is meant to be.</summary>
    private string? ReasonToKeep(ObservedReplica copy)
    {
        bool isInSync = record.IsInSync(copy.Node);
        if (!Replacement.MayLeaveSecondary(record, primary) || (isInSync && Gathering.NeedsItsCopy(primary)))
        {
            return $"{primary.Node} may need the copy on {copy.Node}";
        }

        if (!isInSync)
        {
            bool isSpare = record.SecondaryState == SecondaryState.InSync || copy.Node == next || input.WantsSingleCopy || IsLost(copy);
            return isSpare ? null : "no secondary is in sync yet";
        }

        ObservedReplica[] others = [.. Copies.Where(other => other.Node != copy.Node)];
        return others.Count(CouldTakeOver) >= wanted ? null : others.Select(ObstacleToTakeover).First(reason => reason is not null);
    }

    private bool CouldTakeOver(ObservedReplica copy) => ObstacleToTakeover(copy) is null;

    private string? ObstacleToTakeover(ObservedReplica copy) => copy switch
    {
        { Answers: false } => copy.Silence,
        { IsUsable: false } => $"{copy.Node} could not take over: {copy.Error ?? copy.PoolFault ?? "its replica is not open"}",
        _ when !record.IsInSync(copy.Node) || !copy.IsReplicating || !IsAttached(copy) => $"{copy.Node} is not in sync yet",
        { LacksCheckpoint: true } when input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint =>
            $"{copy.Node} has no checkpoint. Check the space for its buffer",
        _ => null,
    };

    private string? ReasonOfGuest(ObservedReplica copy) => copy switch
    {
        _ when input.Facts(copy.Node) is not { Excluded: true } && input.Group?.StandbyNode != copy.Node
            && (copy.SinceGuest < Replacement.GoneGrace || (IsLost(copy) && Replacement.WaitsForGuest(input, copy))) =>
            $"a guest on {copy.Node} would lose its disk",
        _ when IsLost(copy) => null,
        _ when input.NodeHeldByVm == copy.Node => $"the VM {input.Vm} must migrate off {copy.Node} first",
        _ when next.Length > 0 && input.Group?.LastToLeave(input.Metadata.Name, copy.Node, next) is { } other =>
            $"{other.Name}, another disk of the VM, cannot leave {copy.Node} yet",
        _ => null,
    };

    /// <summary>A secondary that catches up after a switchover or a restart is in sync much sooner than a new copy.</summary>
    private bool IsLost(ObservedReplica copy) => !record.IsInSync(copy.Node)
        && (copy.Outage >= Replacement.GoneGrace || (!IsAttached(copy) && input.UnfilledFor(copy.Node) >= Replacement.GoneGrace)
            || FillRecovery.GivesUpSecondary(input, record, copy));

    private bool IsAttached(ObservedReplica copy) => Replacement.IsAttached(record, primary, copy.Node);
}
