using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Nodes;

internal static class NodeServices
{
    public static void AddNodes(this IServiceCollection services)
    {
        services.AddSingleton<CopyLists>();
        services.AddSingleton<LiveVolumes>();
        services.AddSingleton<Orphans>();
        services.AddSingleton<NodeDescriber>();
        services.AddSingleton<ClusterAddresses>();
        services.AddSingleton<NodeConfigurator>();
        services.AddSingleton<IControllerSource>(all => all.GetRequiredService<NodeConfigurator>());
        services.AddSingleton<IControllerSource, NodePublisher>();
        services.AddSingleton<IControllerSource, RemovedNodes>();
        services.AddSingleton<IControllerSource, RestoreHolds>();
    }
}
