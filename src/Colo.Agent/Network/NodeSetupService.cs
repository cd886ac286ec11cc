using Colo.Agent.Pools;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Network;

public sealed class NodeSetupService(ReplicationNetwork network, PoolProbe pools, SourceAddresses sources) : NodeSetup.NodeSetupBase
{
    public override async Task<NetworkReport> Configure(NodeSettings request, ServerCallContext context)
    {
        pools.IsWithoutStorage = request.IsWithoutStorage;
        if (request.Cluster is { } cluster)
        {
            sources.Deny(cluster);
        }

        await network.ConfigureAsync(request);
        return network.Report ?? new();
    }
}
