using Colo.Contracts;
using static Colo.Control.VolumePlan;
using static Colo.Control.VolumePlanner;

namespace Colo.Control;

/// <summary>Places a volume that holds no data yet.</summary>
internal static class NewVolume
{
    public static VolumePlan Place(VolumeInput input)
    {
        if (SpecValidation.OfNew(input.Spec) is { } fault)
        {
            return Unplaced(VolumeState.SpecInvalid, fault, UnappliedSpec.InvalidSpec);
        }

        if (input.Candidates is null && input.Nodes.Any(n => !n.Answers))
        {
            string silent = string.Join(", ", input.Nodes.Where(n => !n.Answers).Select(n => n.Node));
            return Wait(VolumeState.Unrecorded, $"waiting for {silent}", BusyRecheck) with { Phase = VolumePhase.Pending };
        }

        try
        {
            (string primary, string secondary) = input.Candidates is { } candidates
                ? Placement.Choose(input.Uid, input.Spec, candidates)
                : Placement.Choose(input.Spec.Placement, [.. input.Nodes.Select(n => n.Node)]);

            // The volume's own obstacles come first, because their messages are more precise.
            (primary, secondary) = input.WantsSingleCopy
                ? (primary, "")
                : input.Group?.Place(input.Metadata.Name, input.Candidates!) ?? (primary, secondary);
            if (ReasonNotToCreate(input) is { } obstacle)
            {
                return Unplaced(VolumeState.Unplaced, obstacle, UnappliedSpec.NoPlacement);
            }

            VolumeRecord first = new(input.Uid, 1, primary, secondary, FirstState(secondary))
            {
                Fill = input.Spec.Source.IsEmpty ? null : new(),
            };
            return Act(VolumeState.Unrecorded, Roles(primary, secondary),
                new VolumeAction.CreateRecord(first)) with
            { Phase = VolumePhase.Pending };
        }
        catch (PlacementException e)
        {
            return Unplaced(VolumeState.Unplaced, e.Message, UnappliedSpec.NoPlacement);
        }
    }

    /// <summary>Returns why the volume must not be created empty yet, or null.</summary>
    public static string? ReasonNotToCreate(VolumeInput input) =>
        input.UnheardNodes.Where(n => input.Facts(n) is not null).Min(StringComparer.Ordinal) is { } node
            ? $"{node} does not answer. If etcd was restored, it may hold this volume's data. Bring it back. "
                + "If the volume was never used, you can instead delete it, or its claim, and create it again"
            : null;

    /// <summary>A primary sets Initialized before it serves. Only then does the secondary get a replica.</summary>
    public static bool WasNeverServed(VolumeInput input, VolumeRecord record, ObservedReplica? secondary)
    {
        bool hasSecondCopy = secondary is { State: not ReplicaState.Absent } || input.Holders.Contains(record.Secondary);
        return input.Candidates is not null && record is { RecordId.Length: > 0, Term: 1, MayHoldData: false } && !hasSecondCopy;
    }

    /// <summary>
    /// The term stays, because a second term means that the volume may hold data. The former primary cannot serve in it: its change of
    /// Initialized and this change exclude each other. Nodes that may have created a replica are left out.
    /// </summary>
    public static VolumePlan PlaceAgain(VolumeInput input, VolumeRecord record, PrimaryVerdict verdict, FailoverSteps steps)
    {
        if (ReasonNotToCreate(input) is { } obstacle)
        {
            return steps.Lost() with { Hold = null, Message = obstacle };
        }

        string reason = $"{verdict.Reason}. The volume holds no data yet";
        bool MayHaveReplica(NodeFacts node) => node.Name == record.Primary || input.Holders.Contains(node.Name);
        NodeFacts[] nodes = [.. input.Candidates!.Select(n => n.AgentAnswers && MayHaveReplica(n) ? n with { Excluded = true } : n)];

        // The spec may name a node that was removed since.
        PlacementSpec wanted = input.Spec.Placement;
        wanted = wanted with { PrimaryNode = IfKnown(wanted.PrimaryNode), SecondaryNode = IfKnown(wanted.SecondaryNode) };
        string IfKnown(string node) => input.Facts(node) is null ? "" : node;
        try
        {
            (string primary, string secondary) = Placement.Choose(input.Uid, input.SpecWithDiskSize with { Placement = wanted }, nodes);
            return Act(VolumeState.PrimaryLost, $"{reason}, so {Roles(primary, secondary)}",
                new VolumeAction.ReplaceRecord(
                    record, record with { Primary = primary, Secondary = secondary, SecondaryState = FirstState(secondary) },
                    "placed again"));
        }
        catch (PlacementException e)
        {
            return steps.Lost() with { Hold = null, Message = $"{reason}, and cannot be placed elsewhere: {e.Message}" };
        }
    }

    /// <summary>Syncing is never promoted. The two replicas have not been compared yet.</summary>
    private static SecondaryState FirstState(string secondary) => secondary.Length > 0 ? SecondaryState.Syncing : SecondaryState.None;

    private static string Roles(string primary, string secondary) =>
        secondary.Length > 0 ? $"{primary} becomes primary, {secondary} secondary" : $"{primary} gets the only copy";

    private static VolumePlan Unplaced(VolumeState state, string message, string reason) =>
        Wait(state, message, IdleRecheck) with { Phase = VolumePhase.Pending, Unapplied = new(reason, message) };
}
