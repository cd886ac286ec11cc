using System.Net;
using System.Net.Sockets;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Network;

/// <summary>Applies the operator's settings for the replication network. README.md explains the design.</summary>
public sealed class ReplicationNetwork(
    AgentOptions options, BoundAddresses addresses, StatusBroadcaster volumes, MemoryRelay relay, ILogger<ReplicationNetwork> log)
    : IHostedService
{
    private readonly Lock guard = new();
    private volatile LinkMonitor? monitor;
    private volatile string fault = "";
    private volatile HashSet<string> offlinePeers = [];
    private bool isStopped;

    /// <summary>Null if the node was given no replication network.</summary>
    public NetworkReport? Report => addresses.Links is null ? null : new()
    {
        Fault = fault,
        Links = { (monitor?.Reports() ?? []).Where(link => !offlinePeers.Contains(link.Node)) },
    };

    public Task ConfigureAsync(NodeSettings settings) => FileThread.RunAsync(() => Configure(settings));

    /// <summary>A killed agent has left its routes. The link may have failed since.</summary>
    public Task StartAsync(CancellationToken cancellationToken)
    {
        ClearRoutes();
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        lock (guard)
        {
            isStopped = true;
            Close();
        }

        return Task.CompletedTask;
    }

    private void Configure(NodeSettings settings)
    {
        lock (guard)
        {
            LinkInterfaces? own = settings.ReplicationNetwork.Length == 0 || isStopped ? null : Open(settings);
            if (own is not { Addresses.Count: > 0 })
            {
                Close();
            }

            if (own is { Fault.Length: > 0 } && own.Fault != fault)
            {
                log.NetworkFault(options.NodeName, own.Fault);
            }

            (fault, offlinePeers) = (own?.Fault ?? "", [.. settings.Peers.Where(peer => peer.IsOffline).Select(peer => peer.Node)]);
            addresses.Links = own?.Addresses.Select(one => one.Address.ToString()).ToArray();
        }
    }

    private LinkInterfaces Open(NodeSettings settings)
    {
        if (!IPEndPoint.TryParse(addresses.Replication, out IPEndPoint? usual))
        {
            return new([], $"a replication network needs an IP address in --replication-advertise, not {addresses.Replication}");
        }

        try
        {
            LinkInterfaces own = LinkInterfaces.Choose(settings, usual.Address, LinkInterfaces.Read(usual.AddressFamily));
            if (own.Addresses.Count > 0)
            {
                IPEndPoint local = new(usual.Address, options.LinkPort);
                LinkRoutes routes = new(usual.AddressFamily, usual.Port, local.Port);

                // This comes first, because its error names a missing capability.
                routes.AddRules();
                LinkMonitor links = monitor ??= new(new(local), routes, volumes.Partners, log);
                links.Watch(settings.Peers.Select(peer => PeerLink.To(peer, usual.Address, own.Addresses)).OfType<PeerLink>());
                relay.Listen(local, links.HasLinkTo);
            }

            return own;
        }
        catch (SocketException e)
        {
            return new([], $"its port {options.LinkPort} cannot be opened: {e.Message}. Set another one in agent.ports.link");
        }
        catch (IOException e)
        {
            return new([], $"{e.Message}. The agent needs the capability NET_ADMIN, and a kernel with policy routing");
        }
    }

    private void Close()
    {
        relay.StopListening();
        monitor?.Dispose();
        monitor = null;
        ClearRoutes();
    }

    private void ClearRoutes()
    {
        foreach (AddressFamily family in (AddressFamily[])[AddressFamily.InterNetwork, AddressFamily.InterNetworkV6])
        {
            try
            {
                new LinkRoutes(family, replicationPort: 0, options.LinkPort).Clear();
            }
            catch (IOException)
            {
                // The agent lacks the capability, or the node lacks this family.
            }
        }
    }
}
