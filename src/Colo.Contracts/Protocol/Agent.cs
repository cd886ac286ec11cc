using Grpc.Core.Interceptors;

namespace Colo.Contracts;

public static partial class Agent
{
    public partial class AgentClient
    {
        /// <summary>Uses the same connection, with its TLS and its limits on replies.</summary>
        public Inventory.InventoryClient Inventory => new(CallInvoker);

        /// <inheritdoc cref="Inventory"/>
        public NodeSetup.NodeSetupClient Setup => new(CallInvoker);

        /// <summary>A client whose calls the agent rejects if it holds the UID of one of these volumes under another name.</summary>
        public virtual AgentClient For(IEnumerable<VolumeId> volumes) => new(CallInvoker.Intercept(headers =>
            [.. headers, new(VolumeId.Header, string.Join(',', volumes))]));
    }
}
