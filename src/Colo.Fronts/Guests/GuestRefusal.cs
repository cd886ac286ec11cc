using Colo.Contracts;

namespace Colo.Fronts;

/// <summary>Why a record admits no guest, or null.</summary>
public static class GuestRefusal
{
    public static string? ByConsumers(VolumeRecord? record) => record is { Consumers: [_, ..] consumers }
        ? $"the volume is in use as a block device on {string.Join(" and ", consumers.Select(c => c.Node))}. "
            + "Stop the pods that use it first"
        : null;

    public static string? OfNode(VolumeRecord record, string guestNode, bool admitsAll) =>
        admitsAll || guestNode == record.Primary || record.ReplicatesTo(guestNode)
            ? null
            : $"node {guestNode} has no replica of the volume. Connect on {record.Primary}, or start the agents with --guest-nodes all";
}
