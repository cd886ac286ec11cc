using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Cluster;

/// <summary>Caches all snapshot objects, also on a standby. Their CRD may be missing, if the chart does not install it.</summary>
internal sealed class SnapshotWatch
{
    /// <summary>A snapshot with status has about 2 KiB.</summary>
    private const int MaxObjectBytes = 64 << 10;

    private static readonly TimeSpan InstallCheck = TimeSpan.FromSeconds(5);

    private readonly string ownNamespace;
    private readonly IReadOnlyList<string> namespaces;
    private readonly IReadOnlyList<Informer<ReplicatedVolumeSnapshot>> informers;
    private readonly TimeProvider time;
    private readonly TaskCompletionSource missed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly KeyIndex<ReplicatedVolumeSnapshot> byVolume = new(snapshot => KeyIn(snapshot, snapshot.Value.Spec.Volume));
    private readonly KeyIndex<ReplicatedVolumeSnapshot> byGroup = new(snapshot => KeyIn(snapshot, snapshot.Value.Spec.Group));

    public SnapshotWatch(IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<SnapshotWatch> log)
    {
        (this.time, ownNamespace) = (time, options.Namespace);
        Client = new(api, Type, time);
        namespaces = options.WatchNamespaces.Count == 0 ? [""] : options.WatchNamespaces;
        informers =
        [
            .. namespaces.Select(ns => new Informer<ReplicatedVolumeSnapshot>(api, Type, new() { Namespace = ns }, time, log)
            {
                TenantOf = snapshot => DriverMarks.ClaimNamespaceOf(snapshot, options.Namespace),
            }),
        ];
        foreach (Informer<ReplicatedVolumeSnapshot> informer in informers)
        {
            informer.Changed += byVolume.Apply;
            informer.Changed += byGroup.Apply;
            informer.Changed += change => Changed?.Invoke(change);
        }

        Listed = Task.WhenAll(informers.Select(informer => informer.Synced));
        Synced = Task.WhenAny(Listed, missed.Task);
    }

    /// <summary>Raised after the lookups are updated. A handler should only enqueue a key.</summary>
    public event Action<ResourceChange<ReplicatedVolumeSnapshot>>? Changed;

    public static ResourceType<ReplicatedVolumeSnapshot> Type { get; } =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolumeSnapshot.Plural, VolumeDocument.JsonOptions)
        {
            Kind = ReplicatedVolumeSnapshot.KindName,
            MaxObjectBytes = MaxObjectBytes,
            MaxTenantBytes = MemoryBudget.HeapBytes / 8,
        };

    public ResourceClient<ReplicatedVolumeSnapshot> Client { get; }

    /// <summary>Completes when the cache is filled. Without the CRD, it does not.</summary>
    public Task Listed { get; }

    /// <summary>Completes when the cache is filled, or the API server has refused the list, as it does without the CRD.</summary>
    public Task Synced { get; }

    public bool IsInstalled => Listed.IsCompleted;

    /// <summary>The cache has all snapshots, or their CRD is missing.</summary>
    public bool IsKnown { get => field || IsInstalled; private set; }

    public IEnumerable<Resource<ReplicatedVolumeSnapshot>> All => informers.SelectMany(informer => informer.List());

    public Resource<ReplicatedVolumeSnapshot>? Get(ObjectKey key) =>
        informers.Select(informer => informer.Get(key)).FirstOrDefault(snapshot => snapshot is not null);

    /// <summary>True if any volume of the namespace may have snapshots that the cache lacks.</summary>
    public bool MayLackSnapshotsOf(Resource<ReplicatedVolume> volume) => informers.Any(
        informer => informer.Unknown.AnyIn(volume.Key.Namespace, DriverMarks.ClaimNamespaceOf(volume, ownNamespace)));

    public bool LacksRoomForClaimsOf(string tenant) => informers.Any(informer => informer.Unknown.LacksRoom(ownNamespace, tenant));

    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> OfVolume(ObjectKey volume) => byVolume.ReferrersOf(volume);

    /// <param name="group">A namespace and a value of spec.group.</param>
    public IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> OfGroup(ObjectKey group) => byGroup.ReferrersOf(group);

    public async Task RunAsync(CancellationToken token)
    {
        while (await IsMissingAsync(token))
        {
            await Task.Delay(InstallCheck, time, token);
        }

        await Together.RunAsync(token, informers.Select(informer => (Func<CancellationToken, Task>)informer.RunAsync));
    }

    private static ObjectKey[] KeyIn(Resource<ReplicatedVolumeSnapshot> snapshot, string? name) =>
        name is null ? [] : [new(snapshot.Key.Namespace, name)];

    /// <summary>Asks until the API server answers. The selector keeps the answer empty.</summary>
    private async Task<bool> IsMissingAsync(CancellationToken token)
    {
        while (true)
        {
            try
            {
                await Client.ListAsync(new() { Namespace = namespaces[0], FieldSelector = "metadata.name=-" }, token);
                return false;
            }
            catch (ApiException e) when (e.IsTransient)
            {
                await Task.Delay(TimeSpan.FromSeconds(1), time, token);
            }
            catch (ApiException e)
            {
                // The informer logs any other refusal, and retries. Drains must not wait for that.
                missed.TrySetResult();
                return IsKnown = e.Kind == ApiErrorKind.NotFound;
            }
        }
    }
}
