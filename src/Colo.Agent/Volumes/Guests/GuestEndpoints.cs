using Colo.Agent.Cluster;
using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The disks that guests can open on this node. A volume with a replica here has a unix socket, which outlasts changes of role. With
/// --guest-nodes all, any other volume can be opened by its full name.
/// </summary>
public sealed class GuestEndpoints(
    AgentOptions options, NbdListeners listeners, RecordStores records, PrimaryLinks links, PeerNames peers)
{
    /// <summary>The export UID/local serves a guest only while this node is the primary.</summary>
    private const string LocalSuffix = "/local";

    /// <summary>A UID has no dot, so no volume's socket has this name.</summary>
    private const string SharedSocket = "any.volume.sock";

    private readonly Lock guard = new();
    private readonly Dictionary<string, VolumeSocket> sockets = new(StringComparer.Ordinal);

    /// <summary>The endpoints of volumes without a replica here. Those without a connection are dropped when another is added.</summary>
    private readonly Dictionary<GuestVolume, GuestEndpoint> others = [];
    private NbdServer? sharedServer;
    private bool isStopping;

    /// <summary>The unix socket of one volume. The lock of the outer class guards it.</summary>
    private sealed class VolumeSocket(ReplicaSpec spec)
    {
        public ReplicaSpec Spec { get; set; } = spec;

        public GuestVolume Volume => new(Spec.Namespace, Spec.Name, Spec.Uid);

        public (GuestEndpoint Default, GuestEndpoint Local) Endpoints { get; set; }

        public NbdExport[] Exports => [Endpoints.Default.Export, Endpoints.Local.Export];

        public NbdServer? Server { get; set; }

        public bool HasReplica { get; set; } = true;

        public Task? Stopped { get; set; }
    }

    /// <summary>The exports of the TCP listener. With TLS, a guest can open only the volumes that its certificate names.</summary>
    public INbdExportProvider OverTcp => new Provider(this, own: null, isTcp: true);

    public async Task StartAsync(CancellationToken token)
    {
        if (options.ServesAllVolumes)
        {
            sharedServer = await listeners.ServeUnixAsync(
                Path.Combine(options.SocketDirectory, SharedSocket), new Provider(this, own: null, isTcp: false), token);
        }
    }

    /// <summary>Answers the requests that were received, and disconnects all guests.</summary>
    public async Task StopAsync(TimeSpan drain)
    {
        VolumeSocket[] open;
        lock (guard)
        {
            isStopping = true;
            open = [.. sockets.Values];
        }

        await Task.WhenAll([.. open.Select(socket => CloseAsync(socket, drain)), sharedServer?.StopAsync(drain) ?? Task.CompletedTask]);
    }

    /// <summary>Opens the volume's socket unless it is open. Calls for one volume must not overlap.</summary>
    public async Task OpenAsync(ReplicaSpec spec)
    {
        Task? former;
        lock (guard)
        {
            if (isStopping || (spec.Role != Contracts.Role.Primary && !links.CanReachPeers))
            {
                return;
            }

            if (sockets.TryGetValue(spec.Uid, out VolumeSocket? open) && open.Stopped is null)
            {
                (open.Spec, open.HasReplica) = (spec, true);
                return;
            }

            former = open?.Stopped;
        }

        await (former ?? Task.CompletedTask);
        VolumeSocket socket = new(spec);
        socket.Endpoints = NewEndpoints(socket);
        socket.Server = await listeners.ServeUnixAsync(
            ReplicaFiles.SocketOf(options, spec.Uid, Contracts.Role.Primary), new Provider(this, socket, isTcp: false), default);
        lock (guard)
        {
            sockets[spec.Uid] = socket;
        }
    }

    /// <summary>The replica was deleted. If the volume still exists, the socket stays until its last guest has left.</summary>
    public Task RemoveAsync(string uid, bool isVolumeDeleted)
    {
        lock (guard)
        {
            if (!sockets.TryGetValue(uid, out VolumeSocket? socket))
            {
                return Task.CompletedTask;
            }

            socket.HasReplica = false;
            return isVolumeDeleted ? CloseAsync(socket, TimeSpan.Zero) : CloseIfUnusedAsync(socket);
        }
    }

    /// <summary>The primary is about to be closed. Drains its guests on this node if they cannot follow the next one.</summary>
    internal Task DrainIfLastAsync(string uid, TimeSpan drain)
    {
        lock (guard)
        {
            return (isStopping || !links.CanReachPeers) && sockets.TryGetValue(uid, out VolumeSocket? socket)
                ? CloseAsync(socket, drain)
                : Task.CompletedTask;
        }
    }

    /// <summary>
    /// Requests hang in the disk of a former primary, which keeps their buffers. Disconnects the guests, and gives the next ones new
    /// exports, in which they do not wait for those requests.
    /// </summary>
    internal void Abandon(string uid)
    {
        List<NbdExport> abandoned = [];
        lock (guard)
        {
            if (sockets.TryGetValue(uid, out VolumeSocket? socket))
            {
                abandoned.AddRange(socket.Exports);
                socket.Endpoints = NewEndpoints(socket);
            }

            foreach (GuestVolume volume in others.Keys.Where(volume => volume.Uid == uid).ToList())
            {
                others.Remove(volume, out GuestEndpoint? other);
                abandoned.Add(other!.Export);
            }
        }

        abandoned.ForEach(export => _ = export.CloseAsync());
    }

    private (GuestEndpoint Default, GuestEndpoint Local) NewEndpoints(VolumeSocket socket)
    {
        GuestEndpoint local = New(follows: false);
        return (links.CanReachPeers ? New(follows: true) : local, local);

        GuestEndpoint New(bool follows) =>
            new(socket.Volume, records.OfGuests(socket.Spec), links.GuestNode, follows, () => _ = CloseIfUnusedAsync(socket));
    }

    private Task CloseIfUnusedAsync(VolumeSocket socket)
    {
        lock (guard)
        {
            return !socket.HasReplica && socket.Exports.All(export => export.Connections.Count == 0)
                ? CloseAsync(socket, TimeSpan.Zero)
                : Task.CompletedTask;
        }
    }

    /// <summary>Does not wait for requests that outlast the drain. The primary's gate does.</summary>
    private Task CloseAsync(VolumeSocket socket, TimeSpan drain)
    {
        lock (guard)
        {
            return socket.Stopped ??= Task.Run(async () =>
            {
                await socket.Server!.StopAsync(drain);
                Array.ForEach(socket.Exports, export => _ = export.CloseAsync());
                await socket.Server.DisposeAsync();
                lock (guard)
                {
                    sockets.Remove(socket.Spec.Uid);
                }
            });
        }
    }

    /// <param name="own">The volume of the socket. Null for a listener that serves several volumes.</param>
    private async ValueTask<NbdExportAnswer> FindAsync(VolumeSocket? own, bool isTcp, string name, NbdPeer peer, CancellationToken token)
    {
        if (Find(own, name) is not { } endpoint)
        {
            return NbdExportAnswer.Unknown(own is not null ? $"no export named '{name}'" : $"no disk '{name}' is served on this node");
        }

        if (isTcp && peers.RefusalOfGuest(peer, endpoint.Volume.Subject) is { } refusal)
        {
            return NbdExportAnswer.RefusedByPolicy(refusal);
        }

        NbdExportAnswer answer = await endpoint.FindAsync(isTcp, token);
        lock (guard)
        {
            // Two endpoints of one volume are safe, because they are different groups.
            if (answer.Export is not null && Find(own, name) != endpoint && !sockets.ContainsKey(endpoint.Volume.Uid))
            {
                others.Where(other => other.Value.Export.Connections.Count == 0).ToList().ForEach(other => others.Remove(other.Key));
                others[endpoint.Volume] = endpoint;
            }
        }

        return answer;
    }

    /// <summary>The name is UID, UID/local or NAMESPACE/NAME/UID. A volume's own socket also accepts the empty name.</summary>
    private GuestEndpoint? Find(VolumeSocket? own, string name)
    {
        GuestVolume? named = GuestVolume.Parse(name);
        bool isLocal = named is null && name.EndsWith(LocalSuffix, StringComparison.Ordinal);
        string uid = named?.Uid ?? (isLocal ? name[..^LocalSuffix.Length] : name);
        lock (guard)
        {
            if ((own ?? sockets.GetValueOrDefault(uid)) is { Stopped: null } socket)
            {
                bool isMeant = named is null ? uid.Length == 0 || uid == socket.Spec.Uid : named == socket.Volume;
                return !isMeant ? null : isLocal ? socket.Endpoints.Local : socket.Endpoints.Default;
            }

            return own is not null || named is null || isStopping || !options.ServesAllVolumes
                ? null
                : others.GetValueOrDefault(named)
                    ?? new(named, records.Of(named, options.ArbiterDirectory), links.GuestNode, follows: true);
        }
    }

    private IReadOnlyList<NbdExport> List(VolumeSocket? own, bool isTcp, NbdPeer peer)
    {
        lock (guard)
        {
            IEnumerable<VolumeSocket> listed = own is not null
                ? [own]
                : sockets.Values.Where(s => !isTcp || (s.Spec.GuestTcp && peers.MayOpen(peer, s.Volume.Subject)));
            return [.. listed.Select(s => s.Endpoints.Default.Export).OrderBy(export => export.Name, StringComparer.Ordinal)];
        }
    }

    private sealed class Provider(GuestEndpoints endpoints, VolumeSocket? own, bool isTcp) : INbdExportProvider
    {
        public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
            new(endpoints.List(own, isTcp, peer));

        public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
            endpoints.FindAsync(own, isTcp, name, peer, cancellationToken);
    }
}
