using System.Diagnostics;
using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The disks that guests can open on this node. A volume with a replica here has a unix socket, which outlasts changes of role. With
/// --guest-nodes all, any other volume can be opened by its full name.
/// </summary>
public sealed partial class GuestEndpoints(
    AgentOptions options,
    NbdListeners listeners,
    RecordStores records,
    PrimaryLinks links,
    PeerNames peers,
    VmDirectories vms,
    ILogger<GuestEndpoints> log)
{
    /// <summary>The export UID/local serves a guest only while this node is the primary.</summary>
    private const string LocalSuffix = "/local";

    /// <summary>A UID has no dot, so no volume's socket has this name.</summary>
    private const string SharedSocket = "any.volume.sock";

    private readonly Lock guard = new();
    private readonly Dictionary<string, VolumeSocket> sockets = new(StringComparer.Ordinal);

    /// <summary>The endpoints of volumes without a replica here. Unused ones are dropped when another is added.</summary>
    private readonly Dictionary<VolumeId, OtherVolume> others = [];
    private readonly LookupTurns turns = new(TimeProvider.System);
    private readonly SocketNotes notes = new(AgentDirectories.Memory(options), log);

    /// <summary>A replica in a slow pool may open its socket while that socket is being restored.</summary>
    private readonly SemaphoreSlim opening = new(1);
    private NbdServer? sharedServer;
    private Func<string, Replica?> replicaOf = _ => null;
    private bool isStopping;

    /// <summary>The unix socket of one volume. The lock of the outer class guards it.</summary>
    private sealed class VolumeSocket(ReplicaSpec spec)
    {
        public ReplicaSpec Spec { get; set; } = spec;

        public VolumeId Volume => new(Spec.Namespace, Spec.Name, Spec.Uid);

        public (GuestEndpoint Default, GuestEndpoint Local) Endpoints { get; set; }

        public NbdExport[] Exports => [Endpoints.Default.Export, Endpoints.Local.Export];

        public NbdServer? Server { get; set; }

        public bool HasReplica { get; set; } = true;

        /// <summary>An agent has closed a guest's connection, and no guest has written since.</summary>
        public bool AwaitsGuest { get; set; }

        public bool HasGuestNote { get; set; }

        public Task? Stopped { get; set; }
    }

    /// <summary>A volume without a replica here. The lock of the outer class guards it.</summary>
    private sealed class OtherVolume(GuestEndpoint endpoint)
    {
        /// <summary>Longer than a handshake, so that no guest enters an endpoint that was dropped.</summary>
        private static readonly TimeSpan KeptFor = TimeSpan.FromSeconds(30);

        public GuestEndpoint Endpoint => endpoint;

        public long FoundAt { get; set; } = Stopwatch.GetTimestamp();

        public bool IsUnused => endpoint.Export.Connections.Count == 0 && Stopwatch.GetElapsedTime(FoundAt) > KeptFor;
    }

    /// <summary>The exports of the TCP listener. With TLS, a guest can open only the volumes that its certificate names.</summary>
    public INbdExportProvider OverTcp => new Provider(this, own: null, isTcp: true);

    /// <param name="replicas">Finds the replica of this node by its UID.</param>
    public async Task StartAsync(Func<string, Replica?> replicas, CancellationToken token)
    {
        replicaOf = replicas;
        guestNoteTimer = TimeProvider.System.CreateTimer(_ => UpdateGuestNotes(), null, GuestNoteInterval, GuestNoteInterval);
        servingCds = ServeCdsAsync();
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
            guestNoteTimer?.Dispose();
            UpdateGuestNotes();
            isStopping = true;
            open = [.. sockets.Values];
        }

        await endOfCds.CancelAsync();
        await Task.WhenAll(
            [.. open.Select(socket => CloseAsync(socket, drain)), sharedServer?.StopAsync(drain) ?? Task.CompletedTask, servingCds]);
    }

    /// <summary>Opens the volume's socket unless it is open. Calls for one volume must not overlap.</summary>
    public async Task OpenAsync(ReplicaSpec spec)
    {
        do
        {
            Task? former;
            lock (guard)
            {
                if (isStopping || (spec.Role != Role.Primary && !links.CanReachPeers))
                {
                    return;
                }

                if (sockets.TryGetValue(spec.Uid, out VolumeSocket? open) && open.Stopped is null)
                {
                    (open.Spec, open.HasReplica) = (spec, true);
                    break;
                }

                former = open?.Stopped;
            }

            await (former ?? Task.CompletedTask);
        }
        while (!await TryAddSocketAsync(spec));

        notes.Write(spec);
    }

    /// <summary>Opens the former agent's sockets whose replicas did not open. Their guests can then reach the other node.</summary>
    /// <remarks>That includes a replica that is in no pool, because its disk may have been unmounted or replaced.</remarks>
    public async Task RestoreAsync()
    {
        foreach (ReplicaSpec spec in links.CanReachPeers ? notes.ReadAll() : [])
        {
            try
            {
                await TryAddSocketAsync(spec);
            }
            catch (Exception e)
            {
                // One volume must not keep the agent from starting.
                log.SocketNoteFailed(ReplicaFiles.SocketOf(options, spec.Uid, Role.Primary), e.Message);
            }
        }
    }

    /// <summary>The replica was deleted. The socket stays if the replica is rebuilt on this node.</summary>
    public async Task RemoveAsync(string uid, bool isVolumeDeleted)
    {
        if (isVolumeDeleted || !await MayBeInRecordAsync(uid))
        {
            await RemoveSocketAsync(uid, isVolumeDeleted);
        }
    }

    private async Task<bool> MayBeInRecordAsync(string uid)
    {
        ReplicaSpec? spec;
        lock (guard)
        {
            spec = sockets.GetValueOrDefault(uid)?.Spec;
        }

        try
        {
            return spec is not null && links.CanReachPeers
                && await records.OfGuests(spec).Store.ReadAsync(CancellationToken.None) is { } record
                && (record.Primary == options.NodeName || record.ReplicatesTo(options.NodeName));
        }
        catch (Exception)
        {
            // A needless socket does no harm.
            return true;
        }
    }

    /// <summary>If the volume still exists, the socket stays until its last guest has left.</summary>
    private Task RemoveSocketAsync(string uid, bool isVolumeDeleted)
    {
        notes.Delete(uid);
        if (isVolumeDeleted)
        {
            links.GuestNotes.Delete(uid);
            links.ConnectionNotes.Delete(uid);
        }

        lock (guard)
        {
            if (!sockets.TryGetValue(uid, out VolumeSocket? socket))
            {
                return Task.CompletedTask;
            }

            (socket.HasReplica, socket.AwaitsGuest) = (false, false);
            UpdateGuestNote(socket);
            return isVolumeDeleted ? CloseAsync(socket, TimeSpan.Zero) : CloseIfUnusedAsync(socket);
        }
    }

    /// <summary>Null unless a request of the VM with this fencing token has stalled. Call it regularly.</summary>
    internal StalledDisk? FindStall(string uid, long fencingToken) =>
        Find(own: null, uid)?.Fronts.Values.Select(front => front.FindStall(fencingToken)).FirstOrDefault(stall => stall is not null);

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
                UpdateGuestNote(socket);
                socket.AwaitsGuest = socket.HasGuestNote;
                abandoned.AddRange(socket.Exports);
                socket.Endpoints = NewEndpoints(socket);
            }

            foreach (VolumeId volume in others.Keys.Where(volume => volume.Uid == uid).ToList())
            {
                others.Remove(volume, out OtherVolume? other);
                abandoned.Add(other!.Endpoint.Export);
            }
        }

        abandoned.ForEach(export => _ = export.CloseAsync());
    }

    /// <summary>False if the volume has a socket.</summary>
    private async Task<bool> TryAddSocketAsync(ReplicaSpec spec)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(opening, CancellationToken.None);
        lock (guard)
        {
            if (sockets.ContainsKey(spec.Uid))
            {
                return false;
            }
        }

        bool hadGuest = notes.HasGuest(spec.Uid);
        VolumeSocket socket = new(spec) { AwaitsGuest = hadGuest, HasGuestNote = hadGuest };
        socket.Endpoints = NewEndpoints(socket);
        socket.Server = await listeners.ServeUnixAsync(
            ReplicaFiles.SocketOf(options, spec.Uid, Role.Primary), new Provider(this, socket, isTcp: false), default);
        lock (guard)
        {
            sockets[spec.Uid] = socket;
        }

        return true;
    }

    private (GuestEndpoint Default, GuestEndpoint Local) NewEndpoints(VolumeSocket socket)
    {
        GuestNode node = links.GuestNode with { ReplicaOf = replicaOf };
        GuestEndpoint local = New(follows: false);
        return (links.CanReachPeers ? New(follows: true) : local, local);

        GuestEndpoint New(bool follows) =>
            new(socket.Volume, records.OfGuests(socket.Spec), node, follows, () => _ = CloseIfUnusedAsync(socket));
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
    private async ValueTask<NbdExportAnswer> FindAsync(VolumeSocket? own, bool isTcp, string asked, NbdPeer peer, CancellationToken token)
    {
        GuestExportName parsed = GuestExportName.Parse(asked);
        string name = parsed.Disk;
        GuestEndpoint? endpoint = Find(own, name);
        VolumeId? volume = endpoint?.Volume ?? (own is null && options.ServesAllVolumes ? VolumeId.Parse(name) : null);
        NbdExportAnswer unknown =
            NbdExportAnswer.Unknown(own is not null ? $"no export named '{name}'" : $"no disk '{name}' is served on this node");
        if (volume is null || (endpoint is null && !MayAdd(volume)) || (own is null && parsed.Kind != GuestKind.Ordinary))
        {
            return unknown;
        }

        if (parsed.Kind == GuestKind.Takeover && own is { HasReplica: true } && replicaOf(volume.Uid) is null)
        {
            // The pool may only be slow. A refusal would make the keeper kill its VM.
            return NbdExportAnswer.Unavailable($"the replica on node {options.NodeName} is not open");
        }

        if (isTcp && peers.RefusalOfGuest(peer, volume.Subject) is { } refusal)
        {
            return NbdExportAnswer.RefusedByPolicy(refusal);
        }

        try
        {
            endpoint ??= await turns.RunAsync(volume.Subject, async () => Find(own, name) ?? await AddAsync(volume, token), token);
        }
        catch (IOException e)
        {
            return NbdExportAnswer.RefusedByPolicy(Printable.Of(e.Message, VolumeStatus.MaxTextLength));
        }

        return await endpoint.FindAsync(parsed, isTcp, token);
    }

    private bool MayAdd(VolumeId volume)
    {
        lock (guard)
        {
            return !isStopping && (sockets.GetValueOrDefault(volume.Uid) is not { Stopped: null } socket || socket.Volume == volume);
        }
    }

    /// <summary>Runs in the volume's turn, so all its guests get the same endpoint and share its limits.</summary>
    /// <exception cref="IOException">The record cannot be read, or admits no guest.</exception>
    private async Task<GuestEndpoint> AddAsync(VolumeId volume, CancellationToken token)
    {
        GuestEndpoint endpoint = new(volume, records.Of(volume, options.ArbiterDirectory), links.GuestNode, follows: true);
        await endpoint.FindPrimaryAsync(token);
        lock (guard)
        {
            others.Where(other => other.Value.IsUnused).ToList().ForEach(other => others.Remove(other.Key));
            others[volume] = new(endpoint);
        }

        return endpoint;
    }

    /// <summary>The name is UID, UID/local or NAMESPACE/NAME/UID. A volume's own socket also accepts the empty name.</summary>
    private GuestEndpoint? Find(VolumeSocket? own, string name)
    {
        VolumeId? named = VolumeId.Parse(name);
        bool isLocal = named is null && name.EndsWith(LocalSuffix, StringComparison.Ordinal);
        string uid = named?.Uid ?? (isLocal ? name[..^LocalSuffix.Length] : name);
        lock (guard)
        {
            if ((own ?? sockets.GetValueOrDefault(uid)) is { Stopped: null } socket)
            {
                bool isMeant = named is null ? uid.Length == 0 || uid == socket.Spec.Uid : named == socket.Volume;
                return !isMeant ? null : isLocal ? socket.Endpoints.Local : socket.Endpoints.Default;
            }

            if (own is not null || named is null || isStopping || !others.TryGetValue(named, out OtherVolume? other))
            {
                return null;
            }

            other.FoundAt = Stopwatch.GetTimestamp();
            return other.Endpoint;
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
