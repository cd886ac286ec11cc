using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Volumes;

namespace Colo.Operator.Snapshots;

/// <summary>Looks up spec.source.snapshot. It looks in the namespace of the volume that names it, except for a drill's clone.</summary>
internal sealed class SnapshotSources : IVolumeInput
{
    private readonly SnapshotWatch watch;
    private readonly SnapshotVolumes volumes;
    private readonly string operatorNamespace;
    private readonly ISnapshotBackups? backups;
    private readonly IPendingRestores? restores;
    private readonly KeyIndex<ReplicatedVolume> readers;
    private readonly ConcurrentDictionary<object, (ObjectKey Snapshot, string Reader)> holds = new();

    public SnapshotSources(
        SnapshotWatch watch, ClusterWatch cluster, SnapshotVolumes volumes, OperatorOptions options, ISnapshotBackups? backups = null,
        IPendingRestores? restores = null)
    {
        (this.watch, this.volumes, this.backups, this.restores) = (watch, volumes, backups, restores);
        operatorNamespace = options.Namespace;
        readers = new(volume => SourceOf(volume) is { } source ? [source] : []);
        cluster.VolumeChanged += readers.Apply;
    }

    /// <summary>The name of a volume that still has to copy the snapshot, or null. One that is too small can never finish.</summary>
    public string? ReaderOf(Resource<ReplicatedVolumeSnapshot> snapshot) => readers.ReferrersOf(snapshot.Key)
        .Where(volume => !volume.IsBeingDeleted && SourceRules.Fits(snapshot.Value, volume.Value))
        .Select(volume => volume.Key.Name)
        .Concat(holds.Values.Where(hold => hold.Snapshot == snapshot.Key).Select(hold => hold.Reader)).Min(StringComparer.Ordinal);

    /// <summary>Makes a deletion wait for a reader that ends with this process.</summary>
    public Subscription Hold(ObjectKey snapshot, string reader)
    {
        object hold = new();
        holds[hold] = (snapshot, reader);
        return new(() => holds.TryRemove(hold, out _));
    }

    /// <summary>Names the claim or volume for which the deletion of the snapshot waits. Null if there is none, or no deletion.</summary>
    public async Task<string?> AwaitedByDeletionAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token) =>
        !snapshot.IsBeingDeleted || snapshot.IsBeingRemoved() ? null
        : await ClaimOrVolumeOfAsync(snapshot, token) ?? await ReaderOfImportAsync(snapshot, token);

    public async ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token) =>
        request with { SourceSnapshot = await LocateAsync(session, token) };

    /// <summary>The place from which a user's export reads.</summary>
    public async Task<SourceSnapshot> LocateForExportAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token) =>
        await LocateOnNodesAsync(snapshot, formerNode: null, token) is { } location
            ? new(location)
            : await LocateBackupAsync(snapshot, isRandom: true, token);

    private async Task<string?> ClaimOrVolumeOfAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token) =>
        restores is not null && await restores.ClaimOfAsync(snapshot, token) is { } claim ? $"the claim {claim}" : ReaderOf(snapshot);

    /// <summary>The result appears in the status of the original, so it hides the names of other tenants.</summary>
    private async Task<string?> ReaderOfImportAsync(Resource<ReplicatedVolumeSnapshot> original, CancellationToken token)
    {
        foreach (Resource<ReplicatedVolumeSnapshot> import in watch.All.Where(other => other.IsImportOf(original, operatorNamespace)))
        {
            if (!import.IsBeingRemoved() && await ClaimOrVolumeOfAsync(import, token) is { } reader)
            {
                return import.Key.Namespace == original.Key.Namespace
                    ? $"{reader} through the import {import.Key.Name}"
                    : $"a claim or volume through an import in {operatorNamespace}";
            }
        }

        return null;
    }

    /// <summary>Null if the volume needs no snapshot. It asks the agents each time, because an export ends with its agent.</summary>
    private async Task<SourceSnapshot?> LocateAsync(VolumeSession session, CancellationToken token)
    {
        if (SourceOf(session.Volume) is not { } key)
        {
            return null;
        }

        Resource<ReplicatedVolumeSnapshot>? snapshot = watch.Get(key);
        if (SourceRules.Refusal($"{key}", snapshot?.Value, session.Volume.Value) is { } refusal)
        {
            return watch.IsInstalled
                ? refusal
                : new(null, $"The operator cannot list snapshots. Install the CRD of {ReplicatedVolumeSnapshot.KindName}.");
        }

        if (await LocateOnNodesAsync(snapshot!, session.SourceNode, token) is { } location)
        {
            session.SourceNode = location.Node;
            return new(location);
        }

        return await LocateBackupAsync(snapshot!, isRandom: false, token);
    }

    public async Task<SourceSnapshot> LocateBackupAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, bool isRandom, CancellationToken token) =>
        !SourceRules.IsInBackup(snapshot.Value) ? SourceRules.Unreadable($"{snapshot.Key}", snapshot.Value.Status)
            : backups is null ? new(null, $"The snapshot {snapshot.Key} is only in a backup, but the operator has no backup target.")
            : await backups.LocateAsync(snapshot, isRandom, token);

    /// <summary>Null once the volume has its content. A revert is a later fill that needs no source.</summary>
    private ObjectKey? SourceOf(Resource<ReplicatedVolume> volume) =>
        volume.Value.Spec.Source.Snapshot is { } name
        && volume.Value.Status is not { RecordRevision: not null, RecordFill: null or { State: FillState.Complete } or { Round: > 0 } }
            ? new(SourceNamespaceOf(volume.Value.Metadata), name)
            : null;

    private string SourceNamespaceOf(ObjectMetadata volume) =>
        DrillMarks.CreatorOf(volume, operatorNamespace) is not null
        && volume.Annotations?.GetValueOrDefault(DrillMarks.SourceNamespaceAnnotation) is { } other
            ? other
            : volume.Namespace;

    /// <summary>Null if it must be read from its backup. The status has the ID from the same write as the size.</summary>
    private async Task<SnapshotLocation?> LocateOnNodesAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, string? formerNode, CancellationToken token) =>
        snapshot.Value.Status?.Id is { } id && snapshot.KeyOfVolume() is { } key && volumes.Find(key) is { } source
            ? SourceRules.OnNodes(snapshot.Value, (await source.Reconciler.ObserveAsync([], source.Holders, token)).Find(id), formerNode)
            : null;
}
