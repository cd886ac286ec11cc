using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Status;

namespace Colo.Operator.Snapshots;

/// <summary>Turns changes into work for the snapshots' two controllers. A volume without snapshots causes none.</summary>
internal sealed class SnapshotQueues : IDisposable
{
    /// <summary>No name of an object contains a slash.</summary>
    private const string GroupPrefix = "group/";
    private const string ImportPrefix = "import/";

    private static readonly WorkQueueOptions Options = new() { MaxDelay = TimeSpan.FromSeconds(30) };

    private readonly SnapshotWatch watch;
    private readonly SnapshotVolumes volumes;

    /// <summary>The agents' last reports about the volumes that have layers or snapshot objects.</summary>
    private readonly ConcurrentDictionary<ObjectKey, string> reported = new();

    public SnapshotQueues(SnapshotWatch watch, ClusterWatch cluster, SnapshotVolumes volumes, FeatureReports reports, TimeProvider time)
    {
        (this.watch, this.volumes) = (watch, volumes);
        Volumes = new("replicatedvolumesnapshot", Options, time);
        Cuts = new("snapshotcut", Options, time);
        watch.Changed += OnSnapshot;
        cluster.VolumeChanged += OnVolume;
        reports.Observed += Notice;

        // A released copy is not reported, and refuses its deletion while it has snapshots.
        reports.DeletionFailed += Volumes.Add;
    }

    /// <summary>A key stands for all snapshots of one volume, or for one imported backup.</summary>
    public WorkQueue Volumes { get; }

    /// <summary>A key stands for a group, or for one snapshot without a group.</summary>
    public WorkQueue Cuts { get; }

    public static ObjectKey CutKeyOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Spec.Group is { } group ? new(snapshot.Key.Namespace, GroupPrefix + group) : snapshot.Key;

    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> OfVolumeKey(ObjectKey key) =>
        Without(ImportPrefix, key) is not { } import ? watch.OfVolume(key)
        : watch.Get(import) is { Value.Spec.Volume: null } snapshot ? [snapshot]
        : [];

    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> OfCutKey(ObjectKey key) =>
        Without(GroupPrefix, key) is { } group ? watch.OfGroup(group)
        : watch.Get(key) is { Value.Spec.Group: null } snapshot ? [snapshot]
        : [];

    public void Add(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        Volumes.Add(snapshot.KeyOfVolume() ?? new(snapshot.Key.Namespace, ImportPrefix + snapshot.Key.Name));

    public void Dispose()
    {
        Volumes.Dispose();
        Cuts.Dispose();
    }

    /// <summary>The volume's own reconcile follows each change of its agents, and passes on what it has seen.</summary>
    private void Notice(ObjectKey volume, VolumeObservation seen)
    {
        bool hasAny = seen.Agents.Values.Any(agent => agent.Volume?.SnapshotsVersion.Length > 0) || watch.OfVolume(volume).Count > 0;
        if (!hasAny && !reported.ContainsKey(volume))
        {
            return;
        }

        string now = string.Join(
            ' ',
            from agent in seen.Agents.Values
            where agent.Volume is not null
            orderby agent.Node
            select $"{agent.Node}:{agent.Volume!.State}:{agent.Volume.SnapshotsVersion}");
        if (reported.GetValueOrDefault(volume) != now)
        {
            reported[volume] = now;
            Volumes.Add(volume);
        }

        if (!hasAny)
        {
            reported.TryRemove(volume, out _);
        }
    }

    private static ObjectKey? Without(string prefix, ObjectKey key) =>
        key.Name.StartsWith(prefix, StringComparison.Ordinal) ? new(key.Namespace, key.Name[prefix.Length..]) : null;

    /// <summary>A write of the status causes no reconcile. It would never end while a guest changes usedBytes.</summary>
    private void OnSnapshot(ResourceChange<ReplicatedVolumeSnapshot> change)
    {
        if (change is { Old: { } old, New: { } now } && Inputs(old) == Inputs(now))
        {
            return;
        }

        Resource<ReplicatedVolumeSnapshot>?[] versions = [change.Old, change.New];
        foreach (Resource<ReplicatedVolumeSnapshot> snapshot in versions.OfType<Resource<ReplicatedVolumeSnapshot>>())
        {
            Add(snapshot);
            Cuts.Add(CutKeyOf(snapshot));
        }

        // Another snapshot may be within the volume's limits now.
        if (change.New is null && change.Old!.KeyOfVolume() is { } volume)
        {
            AddCuts(volume);
        }
    }

    private static (string, long?, bool, int?, string?, string?, string?, string?) Inputs(Resource<ReplicatedVolumeSnapshot> snapshot) => (
        snapshot.Uid, snapshot.Metadata.Generation, snapshot.IsBeingDeleted, snapshot.Metadata.Finalizers?.Count,
        snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.IdAnnotation), snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.RevertAnnotation),
        snapshot.AnnotatedWith(BackupCheck.RequestAnnotation), snapshot.AnnotatedWith(SealedDefinition.RequestAnnotation));

    private void OnVolume(ResourceChange<ReplicatedVolume> change)
    {
        if (change is { Old: { } old, New: { } now } && Inputs(old) == Inputs(now))
        {
            return;
        }

        if (reported.ContainsKey(change.Key) || watch.OfVolume(change.Key).Count > 0)
        {
            Volumes.Add(change.Key);
            AddCuts(change.Key);
        }

        if (change.New is null)
        {
            reported.TryRemove(change.Key, out _);
            volumes.Forget(change.Key);
        }

        // The deletion of a snapshot may wait for this volume's fill.
        foreach (string? source in (string?[])[change.Old?.Value.Spec.Source.Snapshot, change.New?.Value.Spec.Source.Snapshot])
        {
            if (source is not null && watch.Get(new(change.Key.Namespace, source)) is { IsBeingDeleted: true } snapshot)
            {
                Add(snapshot);
            }
        }
    }

    private static (string, long?, bool, int?, long?, VolumePhase?) Inputs(Resource<ReplicatedVolume> volume) => (
        volume.Value.DataUid, volume.Metadata.Generation, volume.IsBeingDeleted, volume.Metadata.Finalizers?.Count,
        volume.Value.Status?.RecordRevision, volume.Value.Status?.Phase);

    private void AddCuts(ObjectKey volume) => Cuts.AddAll(watch.OfVolume(volume).Where(snapshot => snapshot.AwaitsCut()).Select(CutKeyOf));
}
