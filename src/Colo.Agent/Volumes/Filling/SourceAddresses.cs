using System.Net;
using System.Net.Sockets;
using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// Decides which servers a volume's source may name. The agent runs in the node's network, so a tenant could otherwise copy the answers of
/// the cluster's own services into a volume. Callers connect to the returned addresses, so a name cannot change after its check.
/// </summary>
public sealed class SourceAddresses(AgentOptions options, BoundAddresses bound, ClusterAccess cluster)
{
    private volatile IPNetwork[]? clusterNetworks;

    public void Deny(ClusterNetworks networks) => clusterNetworks = [.. networks.Networks.Select(text => IPNetwork.Parse(text))];

    /// <exception cref="FillException">The name is unknown, or none of its addresses is allowed.</exception>
    internal async Task<IPAddress[]> ResolveAsync(string host, int port, CancellationToken token)
    {
        ILookup<SourceVerdict, IPAddress> found = await JudgeAsync(host, port, token);
        return found.Contains(SourceVerdict.Allowed) ? [.. found[SourceVerdict.Allowed]] : throw Refusal(found);
    }

    /// <summary>
    /// A proxy resolves the name again, and may choose any of its addresses. Nodes behind a proxy often cannot resolve public names, so an
    /// unknown name passes unless the administrator denies networks.
    /// </summary>
    internal async Task RequireAllowedBehindProxyAsync(string host, int port, CancellationToken token)
    {
        try
        {
            ILookup<SourceVerdict, IPAddress> found = await JudgeAsync(host, port, token);
            if (found.Any(addresses => addresses.Key != SourceVerdict.Allowed))
            {
                throw Refusal(found);
            }
        }
        catch (FillException e) when (e.InnerException is SocketException && options.Source.Deny.Count == 0)
        {
        }
    }

    private async Task<ILookup<SourceVerdict, IPAddress>> JudgeAsync(string host, int port, CancellationToken token)
    {
        IPAddress[] found = await FindAsync(host, port, token);
        IPNetwork[]? inside = clusterNetworks is { } sent ? [.. sent, .. await FileThread.RunAsync(NearbyNetworks.Read)] : null;
        return found.ToLookup(new SourcePolicy(options.Source, cluster.IsEnabled, inside).Of);
    }

    private async Task<IPAddress[]> FindAsync(string host, int port, CancellationToken token)
    {
        string[] listeners = [bound.Grpc, bound.Replication, bound.Guest, options.MetricsListen, options.ReplicationListen,
            options.GuestListen, .. options.GrpcListen.Split(',', StringSplitOptions.TrimEntries)];
        if (port == options.LinkPort
            || listeners.Any(address => address.EndsWith(FormattableString.Invariant($":{port}"), StringComparison.Ordinal)))
        {
            throw new FillException($"Port {port} is not allowed, because the agents use it. Serve the source on another port.");
        }

        IPAddress[] found;
        try
        {
            found = IPAddress.TryParse(host, out IPAddress? literal) ? [literal] : await Dns.GetHostAddressesAsync(host, token);
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            throw new FillException("The name of the source's server cannot be resolved on the primary's node. Check the address.", e);
        }

        return [.. found.Select(a => a.IsIPv4MappedToIPv6 ? a.MapToIPv4() : a)];
    }

    private static FillException Refusal(ILookup<SourceVerdict, IPAddress> found) => found.Contains(SourceVerdict.Unknown)
        ? FillException.Waiting(
            "The agent waits for the cluster's addresses. If this lasts, the operator is older than the agent, or may not list Services.")
        : new("The address of the source's server is not allowed. Use a public server outside the cluster, or have your administrator "
            + "allow it (chart value agent.source.allow).");
}
