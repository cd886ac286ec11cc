using Colo.Csi;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// The nodes that can use a volume: all that run the driver, also future ones. A PersistentVolume's affinity is immutable, so it cannot be
/// a list of nodes or the agents' selector. An older agent reports only <see cref="CsiDriver.TopologyKey"/>.
/// </summary>
internal static class VolumeTopology
{
    /// <summary>The terms are alternatives. An autoscaler's node template can match the first, and an older agent the second.</summary>
    public static V1VolumeNodeAffinity ToAffinity() => new()
    {
        Required = new()
        {
            NodeSelectorTerms =
            [
                new() { MatchExpressions = [new() { Key = CsiDriver.PresenceKey, OperatorProperty = "In", Values = [CsiDriver.Present] }] },
                new() { MatchExpressions = [new() { Key = CsiDriver.TopologyKey, OperatorProperty = "Exists" }] },
            ],
        },
    };

    /// <summary>CSI cannot express "Exists". So the first pod's node is named if its agent is older.</summary>
    public static IEnumerable<Topology> ToSegments(TopologyRequirement? request) =>
    [
        new() { Segments = { [CsiDriver.PresenceKey] = CsiDriver.Present } },
        .. request?.Preferred.Take(1).Where(node => node.Segments.Keys.SequenceEqual([CsiDriver.TopologyKey], StringComparer.Ordinal))
            ?? [],
    ];
}
