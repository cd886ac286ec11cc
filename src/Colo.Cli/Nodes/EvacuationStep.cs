using System.Globalization;
using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Nodes;

internal static class EvacuationStep
{
    /// <summary>The volume's current step, or the reason that it waits. Null if it does not need the node.</summary>
    public static string? Of(ListedVolume volume, ColoNode node, IReadOnlyList<ColoNode> nodes)
    {
        string name = node.Metadata.Name;
        bool hasFinalizer = volume.HasFinalizer(node.Status.Finalizer);
        ReplicatedVolumeStatus status = volume.Status;
        bool isRecorded = status.Nodes().Contains(name);
        if (!isRecorded && !hasFinalizer && status.Replicas.All(r => r.Node != name))
        {
            return null;
        }

        if (status.Resync is { } resync)
        {
            string target = status.Secondaries().FirstOrDefault(copy => copy.State == SecondaryState.Syncing)?.Node
                ?? status.CurrentSecondary;
            return string.Create(CultureInfo.InvariantCulture, $"copying to {target}, {resync.Percent:0} %. ") + status.Message;
        }

        // Until the other copies are complete, the former one may be needed.
        if (!status.HasWantedCopies())
        {
            return volume.Problem ?? MissingCopies.Describe(status);
        }

        if (!isRecorded)
        {
            bool canDelete = node.Status.Online && node.Status.Pools.All(pool => pool.Fault is null);
            return hasFinalizer && canDelete ? $"the former copy must be deleted. {status.Message}" : null;
        }

        // The message of a Protected volume does not say why its secondary cannot move.
        string detail = status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.SpecApplied, Status: "False" })?.Message
            ?? status.Message;
        if (status.Phase == VolumePhase.SingleCopy)
        {
            return $"the only copy must move. {detail}";
        }

        if (status.CurrentPrimary != name)
        {
            return $"the secondary must move. {detail}";
        }

        // An obstacle matters only if no secondary can take over.
        string other = status.Candidates()
            .FirstOrDefault(one => StatusOf(one) is { Removed: false, Excluded: false, Cordoned: false }, status.CurrentSecondary);
        return StatusOf(other) switch
        {
            { Removed: true } => $"the primary cannot move, because {other} was removed. Stop its agent, or register it again",
            { Excluded: true } => $"the secondary must first leave {other}. {detail}",
            { Cordoned: true } => $"the primary cannot move, because {other} is cordoned. Run `kubectl uncordon {other}`",
            _ => $"the primary must move to {other}. {status.Message}",
        };

        ColoNodeStatus? StatusOf(string one) => nodes.FirstOrDefault(n => n.Metadata.Name == one)?.Status;
    }
}
