using System.Collections.Concurrent;
using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Nbd.Client;
using Colo.Replication;
using k8s;
using k8s.Models;

namespace Colo.Agent.Volumes;

/// <summary>Connects fronts to primaries: in this process, or through the replication listener of the primary's agent.</summary>
public sealed class PrimaryLinks(AgentOptions options, ConsumerGates gates, AgentEnvironment environment, ClusterAccess cluster)
{
    /// <summary>As many requests as the server executes for one connection.</summary>
    private const int MaxInFlight = 256;

    /// <summary>The last address of each node, for use while the API server is unavailable.</summary>
    private readonly ConcurrentDictionary<string, string> addresses = new(StringComparer.Ordinal);

    /// <exception cref="IOException">The primary is unreachable, or refuses the front.</exception>
    internal async Task<PrimaryLink> OpenAsync(FrontTarget target, CancellationToken token)
    {
        if (target.Primary == options.NodeName)
        {
            return await gates.Of(target.Uid).OpenLocalAsync(target, token);
        }

        PeerSpec peer = new(target.Primary, await AddressOfAsync(target.Primary, token), "", "");
        NbdClientDevice device = await ConnectAsync(peer, ConsumerGates.ExportNameOf(target), token);
        try
        {
            return new RemoteLink(device, PrimaryCache.Parse(target.Primary, device.Export.Description));
        }
        catch
        {
            await device.DisposeAsync();
            throw;
        }
    }

    /// <summary>Requests have no timeout, because a primary may rightly hold them. The record says when to leave it.</summary>
    private async Task<NbdClientDevice> ConnectAsync(PeerSpec peer, string export, CancellationToken token)
    {
        try
        {
            NbdClientOptions client = environment.ClientOptions(peer, export);
            return await NbdClient.ConnectAsync(
                client with { RequestTimeout = null, RequestCheckpoint = false, MaxInFlight = MaxInFlight }, token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // The other agent chooses the address, so it may also be malformed.
            if (e is NbdClientException { Kind: NbdClientErrorKind.Tls })
            {
                environment.TlsFailed(peer, e.Message);
            }

            throw new IOException(e.Message, e);
        }
    }

    private async Task<string> AddressOfAsync(string node, CancellationToken token)
    {
        if (options.PeerAddresses.TryGetValue(node, out string? configured) || !cluster.IsEnabled)
        {
            return configured ?? throw new IOException("its address is unknown (--peer-address)");
        }

        try
        {
            V1Lease lease = await cluster.Client.CoordinationV1.ReadNamespacedLeaseAsync(
                NodeLease.NameOf(node), cluster.Namespace, cancellationToken: token);
            return addresses[node] = lease.GetAnnotation(NodeLease.ReplicationAnnotation) ?? throw new IOException("it names no address");
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            return addresses.GetValueOrDefault(node)
                ?? throw new IOException($"the Lease {NodeLease.NameOf(node)} cannot be used: {e.GetBaseException().Message}", e);
        }
    }
}
