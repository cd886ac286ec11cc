using Colo.Operator.Cluster;
using Colo.Operator.Hosting;

namespace Colo.Operator.Nodes;

internal static class NodeServices
{
    public static void AddNodes(this IServiceCollection services)
    {
        services.AddSingleton<CopyLists>();
        services.AddSingleton<LiveVolumes>();
        services.AddSingleton<Orphans>();
        services.AddSingleton<NodeDescriber>();
        services.AddSingleton<ILeaderLoop, NodePublisher>();
        services.AddSingleton<ILeaderLoop, RemovedNodes>();
    }
}
