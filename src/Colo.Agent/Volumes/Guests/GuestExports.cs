using System.Collections.Concurrent;
using Colo.Agent.Hosting;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>The disks on the shared TCP listener. With TLS, a guest can open only the volumes that its certificate names.</summary>
public sealed class GuestExports(PeerNames peers) : INbdExportProvider
{
    private readonly ConcurrentDictionary<string, Entry> entries = new(StringComparer.Ordinal);

    private sealed record Entry(ConsumerGate Gate, string Volume)
    {
        public NbdExport Export => Gate.Guests;
    }

    public static string VolumeOf(ReplicaSpec spec) => $"{spec.Name}.{spec.Namespace}";

    internal void Add(ConsumerGate gate, string volume)
    {
        if (!entries.TryAdd(gate.Guests.Name, new(gate, volume)))
        {
            throw new ArgumentException($"there is already an export named '{gate.Guests.Name}'", nameof(gate));
        }
    }

    public void Remove(NbdExport export)
    {
        if (entries.TryGetValue(export.Name, out Entry? entry) && ReferenceEquals(entry.Export, export))
        {
            entries.TryRemove(KeyValuePair.Create(export.Name, entry));
        }
    }

    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
        new([.. entries.Values.Where(e => peers.MayOpen(peer, e.Volume))
            .Select(e => e.Export).OrderBy(e => e.Name, StringComparer.Ordinal)]);

    public async ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
        !entries.TryGetValue(name, out Entry? entry) ? NbdExportAnswer.Unknown($"no disk '{name}' is served on this node")
        : (peers.RefusalOfGuest(peer, entry.Volume) ?? await entry.Gate.RefusalOfGuestAsync(cancellationToken)) is { } refusal
            ? NbdExportAnswer.RefusedByPolicy(refusal)
        : NbdExportAnswer.Serve(entry.Export);
}
