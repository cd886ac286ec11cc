using Colo.Cli.Installation.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Nodes;

internal static class NodeOutput
{
    public static async Task WarnIfOutdatedAsync(ClusterConnection cluster, IEnumerable<ColoNode> nodes, CancellationToken token)
    {
        if (await OperatorLease.WarningAsync(cluster, volumes: [], token) is { } warning)
        {
            await Console.Error.WriteLineAsync(warning);
        }

        foreach (ColoNode node in nodes.Where(n => n.Status.Incomplete is not null))
        {
            await Console.Error.WriteLineAsync(Printable.Of($"{node.Metadata.Name} may have other copies: {node.Status.Incomplete}"));
        }
    }
}
