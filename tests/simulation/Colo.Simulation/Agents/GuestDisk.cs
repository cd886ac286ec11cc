using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Agents;

/// <summary>The primary's disk for the NBD server. The device of each connection gets the same wrappers as the replica.</summary>
internal sealed class GuestDisk(PrimaryReplica replica, Func<IBlockDevice, IBlockDevice> wrap, bool endsRequests)
    : WrappedDevice(wrap(replica)), IMultiClientDevice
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
