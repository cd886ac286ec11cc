using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Simulation.Agents;

/// <summary>The agent's real fronts, guest endpoint and gates, on the simulated network.</summary>
internal sealed class SimFronts(AgentParts parts)
{
    public const string EndpointPort = "endpoint";

    private readonly ConsumerGates gates = new(
        new AgentOptions { NodeName = parts.Node }, new PeerNames(new AgentOptions(), TimeProvider.System, NullLogger<PeerNames>.Instance));

    public FrontReports Reports { get; } = new();

    private ObjectMetadata Volume => parts.World.Volume.Metadata;

    private FrontRecord Record =>
        new(new SimRecordStore(parts.Process, parts.Node, parts.Network, parts.World.Arbiter), _ => Task.FromResult(false));

    private ILogger Log => parts.Logs.CreateLogger<SimFronts>();

    public INbdExportProvider Beside(INbdExportProvider replication) => gates.Beside(replication);

    /// <param name="plain">The port that bypasses the gate. Only the final check reads through it.</param>
    public IGuestExport Serve(ServedPrimary primary, IMultiClientDevice disk, IGuestExport plain)
    {
        ConsumerGate gate = new(primary with { Records = parts.Mutant.WrapOfGate(primary.Records) }, disk, parts.Node, parts.Time)
        {
            AdmitsGuestsOfAllNodes = true,
            UsesThreads = false,
        };
        gates.Add(gate);
        return new Served(gate, gates, plain);
    }

    /// <param name="token">0 for a new front.</param>
    public IVolumeFront Open(long token) => VolumeFront.Start(
        new(Volume.Namespace, Volume.Name, SimWorld.Uid, parts.Profile.DiskBytes, ConsumerAccess.Exclusive, token),
        Record,
        new(parts.Node, ConnectAsync, Reports, parts.Time, Log));

    public void ListenForGuests(Func<Replica> replica)
    {
        GuestNode node = new(parts.Node, gates.ServedTermOf, ConnectAsync, parts.Time, Log)
        {
            ServesAllVolumes = true,
            ReplicaOf = _ => replica(),
            NewId = () => parts.World.NextValue(),
        };
        GuestEndpoint endpoint = new(new(Volume.Namespace, Volume.Name, SimWorld.Uid), Record, node, follows: true);
        NbdServer server = new(SimAgent.ServerOptions(parts), new Lookup(endpoint), time: parts.Time);
        parts.Network.Listen(parts.Process, parts.Node, EndpointPort, stream => _ = server.Serve(stream, new NbdPeer("guest")));
    }

    private async Task<PrimaryLink> ConnectAsync(FrontTarget target, CancellationToken token) => target.Primary == parts.Node
        ? await gates.Of(target.Uid).OpenLocalAsync(target, token)
        : await DialAsync(target.Primary, ConsumerGates.ExportNameOf(target), token);

    private async Task<PrimaryLink> ConnectAsync(GuestTarget target, CancellationToken token) => target.Primary.Node == parts.Node
        ? await gates.Of(target.Volume.Uid).OpenLocalAsync(target, token)
        : await DialAsync(target.Primary.Node, target.ExportName, token);

    private async Task<PrimaryLink> DialAsync(string primary, string export, CancellationToken token)
    {
        try
        {
            NbdClientDevice device = await NbdClient.ConnectAsync(
                SimConnection.OptionsOf(parts, new(primary, "", "", ""), export) with { RequestCheckpoint = true }, token);
            return new RemoteLink(device, PrimaryCache.Parse(primary, device.Export.Description));
        }
        catch (NbdClientException e)
        {
            throw new IOException(e.Message, e);
        }
    }

    private sealed class Lookup(GuestEndpoint endpoint) : INbdExportProvider
    {
        public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

        public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
            new(Fiber.Await(endpoint.FindAsync(GuestExportName.Parse(name), isTcp: false, cancellationToken).AsTask()));
    }

    private sealed class Served(ConsumerGate gate, ConsumerGates gates, IGuestExport plain) : IGuestExport
    {
        public int Connections => gate.Connections;

        public IoCounters Counters() => plain.Counters();

        public IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies() => plain.Latencies();

        public void Disconnect()
        {
            plain.Disconnect();
            gate.Disconnect();
            _ = gate.CloseGuestsAsync();
        }

        public async Task<bool> CloseAsync(TimeSpan drain)
        {
            gates.Remove(gate);
            await Task.WhenAll(gate.CloseAsync(), gate.CloseGuestsAsync());
            return await plain.CloseAsync(drain);
        }
    }
}
