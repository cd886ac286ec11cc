using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Agents;

/// <summary>The connection to a secondary, wrapped by the checks and the planted bug.</summary>
internal sealed class SimConnection(IReplicationLink outer, NbdReplicationLink inner) : WrappedLink(outer), ISecondaryConnection
{
    public string PeerGeneration => inner.PeerGeneration;

    public IReadOnlyList<long> Latencies => inner.Latencies;

    public static async Task<ISecondaryConnection> ConnectAsync(
        AgentParts parts, PeerSpec peer, string uid, long term, CancellationToken token)
    {
        NbdReplicationLink connected =
            await NbdReplicationLink.ConnectAsync(peer, uid, term, export => OptionsOf(parts, peer, export), qmp: null, token);
        IReplicationLink carried =
            connected.CarriesCheckpoints ? connected : new CallingLink(connected, () => CheckpointByCallAsync(parts, peer, uid, term));
        return new SimConnection(parts.Mutant.Wrap(new WatchedLink(carried, parts), parts), connected);
    }

    public static NbdClientOptions OptionsOf(AgentParts parts, PeerSpec peer, string export) => new()
    {
        Endpoint = NbdEndpoint.Tcp(peer.Node, exportName: export),
        Dial = endpoint => parts.Network.Dial(parts.Process, parts.Node, endpoint.Host!, SimAgent.ReplicationPort),
        MaxInFlight = parts.Profile.LinkRequests,
        ReceiveBufferBytes = 64 << 10,
        RequestCheckpoint = parts.Profile.CarriesCheckpoints,
        TimeProvider = parts.Process.Time,
        Threads = parts.Process.Threads,
    };

    private static async ValueTask<BlockStatus> CheckpointByCallAsync(AgentParts parts, PeerSpec peer, string uid, long term)
    {
        try
        {
            await parts.World.CallsFrom(parts.Process, parts.Node).To(peer.Node)
                .CheckpointAsync(new CheckpointRequest { Volume = new VolumeRef { Uid = uid, Term = term } });
            return BlockStatus.Ok;
        }
        catch (Grpc.Core.RpcException)
        {
            return BlockStatus.IoError;
        }
    }

    /// <summary>Requests checkpoints over gRPC, for a peer without the checkpoint extension.</summary>
    private sealed class CallingLink(IReplicationLink link, Func<ValueTask<BlockStatus>> checkpoint) : WrappedLink(link)
    {
        public override ValueTask<BlockStatus> CheckpointAsync(long epoch) => checkpoint();
    }
}
