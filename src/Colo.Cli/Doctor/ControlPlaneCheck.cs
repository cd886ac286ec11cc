using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Warns of each node that may hold copies and that the control plane needs. It is silent about an unknown layout.</summary>
internal static class ControlPlaneCheck
{
    private const string Elsewhere = "Or run the control plane on machines that hold no copies.";

    public static IEnumerable<Finding> Of(InstalledObjects installation)
    {
        string[] etcdPodNodes = [.. (installation.EtcdPods.OrNull ?? []).Select(pod => pod.Node()).OfType<string>()];
        ControlPlaneLayout layout = new(installation.Nodes.Value, DateTimeOffset.UtcNow, etcdPodNodes);
        ILookup<ControlPlaneRisk, string> nodes = NodesForCopies(installation).ToLookup(layout.RiskOf);
        if (nodes.Select(ofRisk => ofRisk.Key).SequenceEqual([ControlPlaneRisk.NoCriticalNode]))
        {
            return [Finding.Ok("survives the loss of any node with copies")];
        }

        bool othersSuffice = nodes[ControlPlaneRisk.NoCriticalNode].Except(layout.Down).Take(2).Count() == 2;
        return nodes.Where(ofRisk => layout.CauseOf(ofRisk.Key) is not null).SelectMany(ofRisk => ofRisk, (ofRisk, node) =>
            Warning(layout, ofRisk.Key, othersSuffice ? $"{CalledAs.Command} evacuate {node}" : null) with { Node = node });
    }

    private static Finding Warning(ControlPlaneLayout layout, ControlPlaneRisk risk, string? evacuate) => Finding.Warning(
        $"The control plane stops if the node fails, because {layout.CauseOf(risk)}. "
        + "Volumes with a copy there then neither fail over nor accept writes.",
        layout.Down.Count > 0 ? $"Repair or replace {string.Join(", ", layout.Down)}."
        : risk == ControlPlaneRisk.OnlyApiServer
            ? $"Run an API server and an etcd member on a second node, and add a third member, for example on a small device. {Elsewhere}"
            : $"Give etcd three members. The third vote can run on a small device. {Elsewhere}",
        layout.Down.Count > 0 ? null : evacuate);

    /// <summary>The nodes with an agent, except those that were evacuated.</summary>
    private static IEnumerable<string> NodesForCopies(InstalledObjects installation) => installation.PodsOf(Workloads.Agent)
        .Select(pod => pod.Node()).OfType<string>()
        .Except((installation.ColoNodes.OrNull ?? [])
            .Where(node => node.Status is { Excluded: true, Online: true } && node.Status.Pools.All(pool => pool.Copies == 0))
            .Select(node => node.Metadata.Name), StringComparer.Ordinal);
}
