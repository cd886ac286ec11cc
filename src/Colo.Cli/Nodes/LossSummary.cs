using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Nodes;

/// <summary>A <see cref="NodeLoss"/> with the names that users know, worst first. It is the JSON of <c>nodes --if-dead</c>.</summary>
internal sealed record LossSummary(string Node, string? ControlPlaneStops, IReadOnlyList<LossItem> Items)
{
    /// <summary>Other nodes that are offline. They may be members of etcd, although the Nodes do not show that.</summary>
    public IReadOnlyList<string> AlsoOffline { get; init; } = [];

    /// <param name="nameOf">Gives a volume the namespace and name of its claim.</param>
    public static LossSummary Of(NodeLoss loss, Func<ObjectMetadata, (string Namespace, string Name)> nameOf)
    {
        IEnumerable<LossItem> volumes = loss.Volumes.Select(one => ItemOf(nameOf(one.Volume.Metadata), one.Outcome, one.Detail) with
        {
            LosesPod = one.LosesPod,
            RebuiltOn = one.RebuiltOn,
            NoRebuild = one.NoRebuild,
        });
        IEnumerable<LossItem> vms =
            loss.Vms.Select(one => ItemOf((one.Vm.Metadata.Namespace, $"vm/{one.Vm.Metadata.Name}"), one.Outcome, one.Detail));
        return new(
            loss.Node, loss.ControlPlaneStops,
            [
                .. volumes.Concat(vms).OrderBy(item => item.Outcome).ThenBy(item => item.Namespace, StringComparer.Ordinal)
                    .ThenBy(item => item.Name, StringComparer.Ordinal),
            ]);
    }

    private static LossItem ItemOf((string Namespace, string Name) key, LossOutcome outcome, string detail) => outcome == LossOutcome.Stops
        ? new(key.Namespace, key.Name, outcome) { Reason = detail }
        : new(key.Namespace, key.Name, outcome) { RunsOn = detail };
}

internal sealed record LossItem(string Namespace, string Name, LossOutcome Outcome)
{
    public string? RunsOn { get; init; }

    /// <summary>Why it stops.</summary>
    public string? Reason { get; init; }

    public bool LosesPod { get; init; }

    public string? RebuiltOn { get; init; }

    public string? NoRebuild { get; init; }
}
