using Colo.Contracts;

namespace Colo.Control;

/// <summary>Answers the requests that mean something else, or nothing, for a volume with one copy.</summary>
internal static class SingleCopyRequests
{
    public static IEnumerable<SettledRequest> Evaluate(string name, VolumePlan plan, VolumeInput input)
    {
        if (!input.WantsSingleCopy || input.Record is not { } record || plan.State == VolumeState.RecordLost)
        {
            return [];
        }

        VolumeIntent intent = input.Intent;
        bool isAlone = record.Secondary.Length == 0;
        SettledRequest?[] answers =
        [
            intent.SwitchOverTo is { } node ? Move(name, node, input, record) : null,
            RefusedIf(intent.Checkpoint, RequestVerb.Checkpoint),
            RefusedIf(isAlone && intent.Resync is not null, RequestVerb.Resync),
            RefusedIf(isAlone && intent.Failover is { AcceptDataLoss: false }, RequestVerb.Failover),
        ];
        return answers.OfType<SettledRequest>();

        SettledRequest? RefusedIf(bool applies, RequestVerb verb) =>
            applies ? new(verb, Done: false, $"it needs a second copy, and spec.replicas of {name} is 1") : null;
    }

    /// <summary>The request is fulfilled as soon as the status has its target, and the record names that node.</summary>
    private static SettledRequest? Move(string name, string node, VolumeInput input, VolumeRecord record) =>
        Relocation.Requested(input, record) switch
        {
            null when node.Length == 0 => new(RequestVerb.Switchover, Done: false, $"{name} has one copy. Name its new node with --to"),
            null when Relocation.Of(input, record) is { Target: { } target } move =>
                new(RequestVerb.Switchover, Done: false, $"the only copy moves to {target}, because {move.Reason}. Undo that to keep it"),
            null => new(RequestVerb.Switchover, Done: true, $"the only copy stays on {node}"),
            { Target: null } refused => new(RequestVerb.Switchover, Done: false, refused.Reason),
            _ when input.TargetPrimaryBefore == node && record.Secondary == node =>
                new(RequestVerb.Switchover, Done: true, $"the only copy is moving to {node}. The status shows the progress"),
            _ => null,
        };
}
