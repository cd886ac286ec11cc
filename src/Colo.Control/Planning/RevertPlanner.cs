using Colo.Contracts;

namespace Colo.Control;

/// <summary>A revert is a further round of the fill. These rules make the record and the copies agree on the round.</summary>
internal static class RevertPlanner
{
    /// <summary>The newest revert that a record or a copy knows, or null. One that any of them saw complete is never repeated.</summary>
    public static VolumeFill? Recovered(VolumeInput input)
    {
        IEnumerable<VolumeFill?> reported =
            input.Nodes.Where(node => ReportTrust.MayBeNamed(input, node.Node)).Select(StoredBy);
        return reported.Concat([input.NewestRecord?.Fill, input.Record?.Fill]).Where(fill => fill is { Round: > 0 })
            .MaxBy(fill => (fill!.Round, fill.State == FillState.Complete))?.Restarted();
    }

    /// <summary>
    /// Null if the round may proceed. A secondary in sync stores the round before its first write. Otherwise it could serve a partly
    /// reverted disk after the loss of the record.
    /// </summary>
    public static VolumeAction[]? Announce(VolumeInput input, VolumePlan plan, VolumeRecord record)
    {
        ObservedReplica primary = input.Replica(record.Primary)!;
        long round = record.Fill?.Round ?? 0;
        if (primary.FillRound > round)
        {
            return [new VolumeAction.ReplaceRecord(record, record with { Fill = StoredBy(primary) }, "the record has lost a revert")];
        }

        if (!record.AwaitsFill)
        {
            return null;
        }

        // Prepare makes a replica read the record.
        ObservedReplica? behind = record.Candidates.Select(input.Replica).FirstOrDefault(copy => copy?.FillRound < round);
        return primary.FillRound < round ? [new VolumeAction.ApplySettings(primary.Node, record.Term)]
            : behind is null ? null
            : plan.IsInSync && behind.IsAvailable
                ? [new VolumeAction.PrepareSecondary(behind.Node, record.Term, primary.Node, MustExist: true)]
            : [];
    }

    private static VolumeFill? StoredBy(ObservedReplica copy) =>
        copy.Revert is { } revert ? revert with { State = copy.Fill == FillState.Complete ? copy.Fill : FillState.Pending } : null;
}
