using System.Collections.Concurrent;
using System.Diagnostics;
using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Replication;
using k8s;
using k8s.Models;

namespace Colo.Agent.Volumes;

/// <summary>Connects fronts to primaries: in this process, or through the replication listener of the primary's agent.</summary>
public sealed class PrimaryLinks(
    AgentOptions options, ConsumerGates gates, PeerClients clients, ClusterAccess cluster, BoundAddresses bound, FrontReports reports,
    ILogger<PrimaryLinks> log)
{
    /// <summary>As many requests as the server executes for one connection.</summary>
    private const int MaxInFlight = 256;

    /// <summary>A guest decides how often it connects. Its handshakes read a node's Lease at most this often.</summary>
    private static readonly TimeSpan AddressReuse = TimeSpan.FromSeconds(1);

    /// <summary>The last address of each node, for use while the API server is unavailable.</summary>
    private readonly ConcurrentDictionary<string, (string Address, long ResolvedAt)> addresses = new(StringComparer.Ordinal);

    /// <summary>False if this agent has no way to learn the address of another one.</summary>
    public bool CanReachPeers => cluster.IsEnabled || options.PeerAddresses.Count > 0;

    internal GuestNotes GuestNotes { get; } = new(SharedOr(options, options.SocketDirectory), log);

    internal ConnectionNotes ConnectionNotes { get; } = new(SharedOr(options, AgentDirectories.Memory(options)), log);

    internal GuestNode GuestNode => new(options.NodeName, gates.ServedTermOf, OpenAsync, TimeProvider.System, log)
    {
        ServesAllVolumes = options.ServesAllVolumes,
        Notes = GuestNotes,
        ConnectionNotes = ConnectionNotes,
        AnnounceErrorAsync = new VmDiskErrors(options.SocketDirectory).AnnounceAsync,
    };

    /// <exception cref="IOException">The primary is unreachable, or refuses the front.</exception>
    internal async Task<PrimaryLink> OpenAsync(FrontTarget target, CancellationToken token) => target.Primary == options.NodeName
        ? await gates.Of(target.Uid).OpenLocalAsync(target, token)
        : await OpenRemoteAsync(target.Uid, target.Primary, ConsumerGates.ExportNameOf(target), guest: null, token);

    /// <summary>Opens an export on the replication listener of a node, which may be this one.</summary>
    /// <exception cref="IOException">The agent is unreachable, or refuses the export.</exception>
    internal async Task<NbdClientDevice> OpenExportAsync(string node, string export, TimeSpan requestTimeout, CancellationToken token)
    {
        string address = node == options.NodeName ? bound.Replication : await AddressOfAsync(node, mayReuse: false, token);
        return await ConnectAsync(new(node, address, "", ""), export, fences: false, requestTimeout, token);
    }

    private static string SharedOr(AgentOptions options, string own) =>
        options.SharedGuestDirectory.Length > 0 ? options.SharedGuestDirectory : own;

    private async Task<PrimaryLink> OpenAsync(GuestTarget target, CancellationToken token)
    {
        try
        {
            return target.Primary.Node == options.NodeName
                ? await gates.Of(target.Volume.Uid).OpenLocalAsync(target, token)
                : await OpenRemoteAsync(target.Volume.Uid, target.Primary.Node, target.ExportName, target.Purpose, token);
        }
        catch (IOException e)
        {
            throw new IOException($"the primary on {target.Primary.Node}: {e.Message}", e);
        }
    }

    private async Task<PrimaryLink> OpenRemoteAsync(string uid, string primary, string export, GuestPurpose? guest, CancellationToken token)
    {
        PeerSpec peer = new(primary, await AddressOfAsync(primary, mayReuse: guest is not (null or GuestPurpose.Resume), token), "", "");
        NbdClientDevice device;
        try
        {
            device = await ConnectAsync(peer, export, fences: guest is not null, timeout: null, token);
            reports.Unreachable.Remove(uid);
        }
        catch (IOException e) when (e.InnerException is not NbdClientException { Kind: NbdClientErrorKind.Refused })
        {
            reports.Unreachable.Add(uid);
            throw;
        }

        try
        {
            return new RemoteLink(device, PrimaryCache.Parse(primary, device.Export.Description));
        }
        catch
        {
            await device.DisposeAsync();
            throw;
        }
    }

    /// <summary>A front's requests have no timeout, because a primary may rightly hold them. The record says when to leave it.</summary>
    private async Task<NbdClientDevice> ConnectAsync(PeerSpec peer, string export, bool fences, TimeSpan? timeout, CancellationToken token)
    {
        try
        {
            NbdClientOptions client = clients.OptionsFor(peer, export);
            return await NbdClient.ConnectAsync(
                client with { RequestTimeout = timeout, RequestCheckpoint = fences, MaxInFlight = MaxInFlight }, token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // The other agent chooses the address, so it may also be malformed.
            if (e is NbdClientException { Kind: NbdClientErrorKind.Tls })
            {
                clients.TlsFailed(peer, e.Message);
            }

            throw new IOException(e.Message, e);
        }
    }

    private async Task<string> AddressOfAsync(string node, bool mayReuse, CancellationToken token)
    {
        if (options.PeerAddresses.TryGetValue(node, out string? configured) || !cluster.IsEnabled)
        {
            return configured ?? throw new IOException("its address is unknown (--peer-address)");
        }

        if (mayReuse && addresses.TryGetValue(node, out (string Address, long ResolvedAt) last)
            && (Stopwatch.GetElapsedTime(last.ResolvedAt) < AddressReuse
                || !addresses.TryUpdate(node, (last.Address, Stopwatch.GetTimestamp()), last)))
        {
            return last.Address;
        }

        try
        {
            V1Lease lease = await cluster.Client.CoordinationV1.ReadNamespacedLeaseAsync(
                NodeLease.NameOf(node), cluster.Namespace, cancellationToken: token);
            string address = lease.GetAnnotation(NodeLease.ReplicationAnnotation) ?? throw new IOException("it names no address");
            addresses[node] = (address, Stopwatch.GetTimestamp());
            return address;
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            return addresses.GetValueOrDefault(node).Address
                ?? throw new IOException($"the Lease {NodeLease.NameOf(node)} cannot be used: {Cause.Of(e)}", e);
        }
    }
}
