using Colo.Agent.Pools;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Network;

public sealed class NodeSetupService(ReplicationNetwork network, PoolProbe pools) : NodeSetup.NodeSetupBase
{
    public override async Task<NetworkReport> Configure(NodeSettings request, ServerCallContext context)
    {
        pools.IsWithoutStorage = request.IsWithoutStorage;
        await network.ConfigureAsync(request);
        return network.Report ?? new();
    }
}
