using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Agents;

/// <summary>The primary's disk as its NBD server gets it. What is wrapped around the replica is wrapped around each connection's device too.</summary>
internal sealed class GuestDisk(PrimaryReplica replica, Func<IBlockDevice, IBlockDevice> wrap, bool endsRequests) : WrappedDevice(wrap(replica)), IMultiClientDevice
{
    public IClientDevice OpenClient()
    {
        IClientDevice client = replica.OpenClient();
        return new Client(client, wrap(client), endsRequests);
    }

    private sealed class Client(IClientDevice client, IBlockDevice wrapped, bool endsRequests) : WrappedDevice(wrapped), IClientDevice
    {
        public void End()
        {
            if (endsRequests)
            {
                client.End();
            }
        }
    }
}
