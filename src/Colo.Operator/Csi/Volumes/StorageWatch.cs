using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Volumes;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Watches claims, PersistentVolumes and StorageClasses while the operator is the leader. A claim, its PersistentVolume and its
/// ReplicatedVolume are all queued under the volume's name, so only one worker handles them at a time.
/// </summary>
internal sealed class StorageWatch : IDisposable
{
    private readonly Informer<Claim> claims;
    private readonly Informer<V1PersistentVolume> persistentVolumes;
    private readonly Informer<V1StorageClass> classes;
    private readonly ConcurrentDictionary<string, Resource<Claim>> unboundClaims = new(StringComparer.Ordinal);
    private readonly ClusterWatch cluster;
    private readonly OperatorOptions options;

    public StorageWatch(IKubernetes api, ClusterWatch cluster, OperatorOptions options, TimeProvider time, ILogger<StorageWatch> log)
    {
        (this.cluster, this.options) = (cluster, options);
        Volumes = new("provisioner", new WorkQueueOptions(), time);
        Classes = new("storageclass", new WorkQueueOptions(), time);
        GrowingClaims = new("resizer", new WorkQueueOptions(), time);
        DeletedClaims = new("deletedclaim", new WorkQueueOptions(), time);
        claims = new(api, StorageResources.Claims, new InformerOptions(), time, log);
        persistentVolumes = new(api, StorageResources.PersistentVolumes, new InformerOptions(), time, log);
        classes = new(api, StorageResources.Classes, new InformerOptions(), time, log);
        claims.Changed += OnClaim;
        persistentVolumes.Changed += change => Enqueue((change.New ?? change.Old)!.Value.VolumeName());
        classes.Changed += OnClass;
    }

    public WorkQueue Volumes { get; }

    public WorkQueue Classes { get; }

    public WorkQueue GrowingClaims { get; }

    public WorkQueue DeletedClaims { get; }

    public Task Synced => Task.WhenAll(claims.Synced, persistentVolumes.Synced, classes.Synced);

    public IReadOnlyList<Resource<V1PersistentVolume>> PersistentVolumes => persistentVolumes.List();

    public IReadOnlyList<Resource<Claim>> Claims => claims.List();

    /// <summary>Returns the claim that would get a volume of this name, unless it is bound or being deleted.</summary>
    public Resource<Claim>? UnboundClaim(string volumeName) => unboundClaims.GetValueOrDefault(volumeName);

    public Resource<Claim>? Claim(ObjectKey key) => claims.Get(key);

    public Resource<V1PersistentVolume>? PersistentVolume(string name) => persistentVolumes.Get(new("", name));

    public bool IsPersistentVolumeUnknown(string name) => persistentVolumes.Unknown.MayInclude(new("", name));

    /// <summary>Returns null if the class does not exist or belongs to another driver.</summary>
    public Resource<V1StorageClass>? Class(string name) =>
        classes.Get(new("", name)) is { Value.Provisioner: CsiDriver.Name } found ? found : null;

    public async Task RunAsync(CancellationToken token)
    {
        cluster.VolumeChanged += OnVolume;
        using Subscription subscription = new(() => cluster.VolumeChanged -= OnVolume);
        foreach (Resource<ReplicatedVolume> volume in cluster.Volumes)
        {
            OnVolume(new(null, volume));
        }

        await Together.RunAsync(token, persistentVolumes.RunAsync, classes.RunAsync, claims.RunAsync);
    }

    public void Dispose()
    {
        Volumes.Dispose();
        Classes.Dispose();
        GrowingClaims.Dispose();
        DeletedClaims.Dispose();
    }

    private void OnClaim(ResourceChange<Claim> change)
    {
        if (change.New is { IsBeingDeleted: true })
        {
            DeletedClaims.Add(change.Key);
        }

        if (!options.RunsProvisioner)
        {
            return;
        }

        if (change.New is { Value.WantsToGrow: true })
        {
            GrowingClaims.Add(change.Key);
        }

        string name = DriverMarks.VolumeNameOf((change.New ?? change.Old)!);
        if (change.New is { IsBeingDeleted: false, Value.Spec.VolumeName: "" } unbound)
        {
            unboundClaims[name] = unbound;
            Enqueue(name);
        }
        else if (unboundClaims.TryRemove(name, out _))
        {
            Enqueue(name);
        }
    }

    private void OnClass(ResourceChange<V1StorageClass> change)
    {
        Classes.Add(change.Key);
        Volumes.AddAll(unboundClaims.Where(c => ClaimTranslation.ClassNameOf(c.Value) == change.Key.Name)
            .Select(c => new ObjectKey("", c.Key)));
    }

    /// <summary>The frequent status changes of a volume matter only until it has a PersistentVolume.</summary>
    private void OnVolume(ResourceChange<ReplicatedVolume> change)
    {
        bool matters = change is not { Old: { } old, New: { } volume } || DeletionGuard.Holds(old) != DeletionGuard.Holds(volume)
            || DriverMarks.IsProvisioning(volume) || UnboundClaim(volume.Key.Name) is not null;
        if (matters && change.Key.Namespace == options.Namespace)
        {
            Enqueue(change.Key.Name);
        }
    }

    private void Enqueue(string? volumeName)
    {
        if (volumeName is not null)
        {
            Volumes.Add(new("", volumeName));
        }
    }
}
