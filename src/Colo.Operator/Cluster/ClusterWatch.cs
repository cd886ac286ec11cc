using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>
/// Watches volumes, nodes, Leases and agents, and queues the affected volumes. It also runs on standbys, so that a new leader already knows
/// how long each agent has been unreachable.
/// </summary>
public sealed class ClusterWatch : IDisposable
{
    /// <summary>How long startup waits for the agents. It is below a typical heartbeatTimeout, which runs meanwhile.</summary>
    private static readonly TimeSpan FirstReportTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan FirstReportCheck = TimeSpan.FromMilliseconds(50);

    private readonly IReadOnlyList<Informer<ReplicatedVolume>> volumes;
    private readonly Informer<V1Lease> leases;
    private readonly ResourceClient<V1Lease> leaseClient;
    private readonly string leaseNamespace;
    private readonly IReadOnlyDictionary<string, string> storageNodeLabels;
    private readonly ConcurrentDictionary<string, string> lastRenewals = new(StringComparer.Ordinal);
    private readonly Dictionary<string, Renewal> watchedRenewals = new(StringComparer.Ordinal);
    private readonly Informer<V1Node> nodes;
    private readonly AgentWatcher watcher;
    private readonly VolumeIndex index = new();
    private readonly ConcurrentDictionary<string, RestoreSign> restoreSigns = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, VolumeRecord> recordsBeforeRestore = new(StringComparer.Ordinal);

    /// <summary>A copy, because an agent notifies under its lock. Its handlers must not take the lock of another agent.</summary>
    private readonly ConcurrentDictionary<string, bool> unreachable = new(StringComparer.Ordinal);

    private readonly UnbrokenHeartbeats renewals;
    private readonly WorkQueue queue;
    private readonly TimeProvider time;
    private readonly TaskCompletionSource heard = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long nodeChanges;

    public ClusterWatch(
        IKubernetes api, AgentWatcher watcher, WorkQueue queue, OperatorOptions options, TimeProvider time, ILoggerFactory logs)
    {
        this.watcher = watcher;
        this.queue = queue;
        this.time = time;
        (renewals, storageNodeLabels) = (new(time), options.StorageNodeLabels);
        (leaseClient, leaseNamespace) = (new(api, ResourceTypes.Leases, time), options.Namespace);
        IReadOnlyList<string> namespaces = options.WatchNamespaces.Count == 0 ? [""] : options.WatchNamespaces;
        volumes = [.. namespaces.Select(ns =>
            new Informer<ReplicatedVolume>(
                api, ResourceVolumes.Type, new InformerOptions { Namespace = ns }, time, logs.CreateLogger<Informer<ReplicatedVolume>>())
            {
                TenantOf = volume => DriverMarks.ClaimNamespaceOf(volume, options.Namespace),
            })];
        leases = new(
            api, ResourceTypes.Leases, new() { Namespace = options.Namespace, LabelSelector = AgentLease.Label, IsTrusted = true }, time,
            logs.CreateLogger<Informer<V1Lease>>());
        Restores = new(leases, watcher);
        Site = new(time, new(
            api, ResourceTypes.Leases, new() { Namespace = options.Namespace, LabelSelector = SiteShutdown.Label, IsTrusted = true }, time,
            logs.CreateLogger<Informer<V1Lease>>()));
        Site.Started += () => queue.AddAll(Volumes.Select(volume => volume.Key));
        nodes = new(api, ResourceTypes.Nodes, new InformerOptions(), time, logs.CreateLogger<Informer<V1Node>>());
        foreach (Informer<ReplicatedVolume> informer in volumes)
        {
            informer.Changed += OnVolume;
            informer.Unreadable += o => Unreadable?.Invoke(o);
        }

        leases.Changed += OnLease;
        nodes.Changed += OnNode;
        watcher.Changed += OnAgent;
        queue.IsUrgent = key => Volume(key)?.Value.Status?.Nodes().Any(IsUnreachable) == true;
    }

    /// <summary>Why a volume may hold data, although its status says that it has never served.</summary>
    private enum RestoreSign
    {
        None,

        /// <summary>It may come from a backup: this process found it at its start, or an agent has reported a restore.</summary>
        MayBeRestored,

        /// <summary>This process has seen it serve, perhaps as a standby.</summary>
        HasServed,
    }

    public event Action<UnreadableObject>? Unreadable;

    public event Action<ResourceChange<ReplicatedVolume>>? VolumeChanged;

    public AgentWatcher Agents => watcher;

    public RestoreDoubts Restores { get; }

    public SiteWatch Site { get; }

    public Task Synced => Task.WhenAll([.. volumes.Select(v => v.Synced), leases.Synced, nodes.Synced, Site.Synced]);

    /// <summary>
    /// Completes when every agent has answered or timed out. An earlier reconcile would see healthy nodes as unreachable.
    /// </summary>
    public Task Heard => heard.Task;

    /// <summary>Without <see cref="IsImpostor">impostors</see>.</summary>
    public IEnumerable<Resource<ReplicatedVolume>> Volumes => volumes.SelectMany(v => v.List()).Where(volume => !IsImpostor(volume));

    public Resource<ReplicatedVolume>? Volume(ObjectKey key) => VolumeOrImpostor(key) is { } volume && !IsImpostor(volume) ? volume : null;

    public Resource<ReplicatedVolume>? VolumeOrImpostor(ObjectKey key) =>
        volumes.Select(v => v.Get(key)).FirstOrDefault(v => v is not null);

    /// <summary>Its status claims the data of the living volume that was created with that UID.</summary>
    public bool IsImpostor(Resource<ReplicatedVolume> volume) =>
        volume.Value.Status?.AdoptedUid is { } uid && index.OfUid(uid).Any(key => key != volume.Key && VolumeOrImpostor(key)?.Uid == uid);

    /// <summary>Another volume has this UID, or a node reports it under other names.</summary>
    public bool IsDisputed(VolumeId id) =>
        index.OfUid(id.Uid).Any(key => id.IsForeign(key.Namespace, key.Name))
        || watcher.NodesOf(id.Uid).Any(node => watcher.LastReport(node, id.Uid) is { } copy && id.IsForeign(copy.Namespace, copy.Name));

    /// <param name="uid">A <see cref="ReplicatedVolume.DataUid"/>.</param>
    public bool HasVolume(string uid) => index.OfUid(uid).Count > 0;

    /// <summary>True if the cache lacks the volume, although it may exist.</summary>
    public bool IsUnknown(ObjectKey key) => volumes.Any(v => v.Unknown.MayInclude(key)) && Volume(key) is null;

    public bool LacksRoomForClaimsOf(string tenant) => volumes.Any(v => v.Unknown.LacksRoom(leaseNamespace, tenant));

    public IReadOnlyList<Resource<V1Node>> Nodes => nodes.List();

    public Resource<V1Node>? Node(string name) => nodes.Get(new("", name));

    public bool IsStorageNode(V1Node node) => storageNodeLabels.All(label => node.GetLabel(label.Key) == label.Value);

    /// <summary>The node gets no new copies or VMs, and those that it has move away.</summary>
    public bool IsExcluded(V1Node node) => node.GetLabel(NodeInventory.ExcludedLabel) == "true" || !IsStorageNode(node);

    /// <summary>Counts the changes of Nodes that matter for placement.</summary>
    public long NodeChanges => Interlocked.Read(ref nodeChanges);

    /// <summary>Time for which agents have renewed their Leases without a gap. The API server has accepted writes for that long.</summary>
    public TimeSpan RenewalsArriveFor => renewals.Duration;

    /// <summary>The names of all nodes that ever had a Lease here, for finalizers that carry a shortened name.</summary>
    public IEnumerable<string> KnownNodes => leases.List().Select(l => AgentLease.Read(l.Metadata, l.Value.Spec)?.Node)
        .Concat(nodes.List().Select(n => n.Metadata.Name)).OfType<string>();

    /// <summary>Only for the order of work. It may lag behind <see cref="Agents"/>.</summary>
    public bool IsUnreachable(string? node) => node is not null && unreachable.GetValueOrDefault(node);

    /// <inheritdoc cref="VolumeContext.UnheardNodes"/>
    public IReadOnlyCollection<string> UnheardNodesFor(Resource<ReplicatedVolume> volume) => RestoreSignOf(volume) switch
    {
        RestoreSign.HasServed => [.. watcher.Nodes.Where(n => !watcher.Describe(n).Answers)],
        RestoreSign.MayBeRestored => [.. watcher.Nodes.Where(n => watcher.Describe(n).Status is null)],
        _ => [],
    };

    /// <summary>After a restore, even a volume without a status may have served.</summary>
    public void DoubtUnusedVolumes()
    {
        foreach (Resource<ReplicatedVolume> unused in Volumes.Where(volume => !MayHaveServed(volume.Value.Status)))
        {
            restoreSigns.TryAdd(unused.Uid, RestoreSign.MayBeRestored);
        }
    }

    /// <summary>The record that this process saw before it was lost or replaced by an older one, or null.</summary>
    public VolumeRecord? RecordBeforeRestore(string uid) => recordsBeforeRestore.GetValueOrDefault(uid);

    /// <summary>Stops when any watch stops, because the cached state would otherwise stay outdated.</summary>
    public Task RunAsync(CancellationToken token) =>
        Together.RunAsync(
            token,
            [
                .. volumes.Select(v => (Func<CancellationToken, Task>)v.RunAsync), leases.RunAsync, nodes.RunAsync, Site.RunAsync,
                ListenAsync,
            ]);

    /// <summary>Reads the agent's Lease from the API server, because a broken watch looks like a silent agent.</summary>
    public async Task<bool> IsStillSilentAsync(string uid, ObservedReplica seen, CancellationToken token)
    {
        if (await leaseClient.FindAsync(new(leaseNamespace, AgentLease.NamePrefix + seen.Node), token) is { } found
            && AgentLease.Read(found.Metadata, found.Value.Spec) is { } lease && lease.Renewal != lastRenewals.GetValueOrDefault(seen.Node))
        {
            watcher.HeardFrom(seen.Node);
            lastRenewals[seen.Node] = lease.Renewal;
        }

        return (await watcher.LookAsync(uid, [seen.Node], token))[0].SilentFor >= seen.SilentFor;
    }

    public void Dispose() => watcher.Changed -= OnAgent;

    private async Task ListenAsync(CancellationToken token)
    {
        await Synced.WaitAsync(token);
        long start = time.GetTimestamp();
        while (watcher.Nodes.Any(n => !watcher.Describe(n).Answers) && time.GetElapsedTime(start) < FirstReportTimeout)
        {
            await Task.Delay(FirstReportCheck, time, token);
        }

        heard.SetResult();
        await Task.Delay(Timeout.Infinite, token);
    }

    private void OnVolume(ResourceChange<ReplicatedVolume> change)
    {
        index.Apply(change);
        NoteRestoreSign(change);
        NoteRestoredRecord(change);
        if (change is { Old: { } deleted, New: null })
        {
            Restores.Forget(deleted.Value.DataUid);
        }

        queue.Add(change.Key);

        // The failure of one feature's handler must not hide the change from the others.
        PassFailures failures = new(CancellationToken.None);
        foreach (Action<ResourceChange<ReplicatedVolume>> handler in Delegate.EnumerateInvocationList(VolumeChanged))
        {
            failures.Try(() => handler(change));
        }

        failures.ThrowIfAny();
    }

    private RestoreSign RestoreSignOf(Resource<ReplicatedVolume> volume) =>
        restoreSigns.TryGetValue(volume.Uid, out RestoreSign sign) ? sign
        : !MayHaveServed(volume.Value.Status) && Restores.IsRestoreReported ? RestoreSign.MayBeRestored
        : RestoreSign.None;

    private void NoteRestoreSign(ResourceChange<ReplicatedVolume> change)
    {
        if (change.New is not { } unused || MayHaveServed(unused.Value.Status))
        {
            restoreSigns.TryRemove((change.New ?? change.Old)!.Uid, out _);
        }
        else if (change.Old is { } served && MayHaveServed(served.Value.Status) && served.Uid == unused.Uid)
        {
            restoreSigns[unused.Uid] = RestoreSign.HasServed;
        }
        else if (unused.Value.Status is not null && !volumes.All(v => v.Synced.IsCompleted))
        {
            restoreSigns.TryAdd(unused.Uid, RestoreSign.MayBeRestored);
        }
    }

    private static bool MayHaveServed(ReplicatedVolumeStatus? status) =>
        status is { Initialized: true, RecordFill: null or { State: FillState.Complete } or { Round: > 0 } };

    /// <summary>A standby may take over after a restore of etcd. It must know what the record said before.</summary>
    private void NoteRestoredRecord(ResourceChange<ReplicatedVolume> change)
    {
        if (change.Old is not { } old)
        {
            return;
        }

        VolumeRecord? before = VolumeRecordObject.FromCache(old.Value.DataUid, old.Value.Status);
        VolumeRecord? now = VolumeRecordObject.FromCache(old.Value.DataUid, change.New?.Value.Status);
        if (change.New?.Uid != old.Uid || now?.Revision > (before?.Revision ?? 0))
        {
            // The record may continue from the restored one. The former one must not overrule that later.
            recordsBeforeRestore.TryRemove(old.Uid, out _);
        }
        else if (before is not null && (now is null || now.Revision < before.Revision))
        {
            recordsBeforeRestore.TryAdd(old.Uid, before);
        }
    }

    private void OnLease(ResourceChange<V1Lease> change)
    {
        AgentLease? before = change.Old is { } old ? AgentLease.Read(old.Metadata, old.Value.Spec) : null;
        AgentLease? now = change.New is { } present ? AgentLease.Read(present.Metadata, present.Value.Spec) : null;
        if (now is null)
        {
            if (before is not null)
            {
                watcher.Remove(before.Node);
                lastRenewals.TryRemove(before.Node, out _);
                watchedRenewals.Remove(before.Node);
            }

            return;
        }

        // A Lease outlives its agent, so only an observed renewal is a heartbeat.
        watcher.Set(now.Node, now.GrpcAddress);
        Renewal renewal = new(change.New!.Value.Spec.RenewTime, time.GetTimestamp());
        if (before is not null && before.Renewal != now.Renewal)
        {
            watcher.HeardFrom(now.Node, renewal.DelayAfter(watchedRenewals[now.Node], time));
            renewals.Add();
        }

        (lastRenewals[now.Node], watchedRenewals[now.Node]) = (now.Renewal, renewal);
        if (before?.IsStopping != now.IsStopping)
        {
            watcher.SetStopping(now.Node, now.IsStopping);
        }
    }

    private void OnNode(ResourceChange<V1Node> change)
    {
        bool matters = change.Old is not { } old || change.New is not { } now
            || (old.Value.IsDraining(), old.Value.IsAvoided()) != (now.Value.IsDraining(), now.Value.IsAvoided())
            || !SameLabels(old.Metadata.Labels, now.Metadata.Labels);
        if (matters)
        {
            Interlocked.Increment(ref nodeChanges);
            queue.AddAll(index.OfNode(change.Key.Name));
        }
    }

    private void OnAgent(AgentChange change)
    {
        if (change.Uid is null)
        {
            unreachable[change.Node] = !watcher.Describe(change.Node).Answers;
            queue.AddAll(index.OfNode(change.Node));
        }
        else
        {
            queue.AddAll(index.OfUid(change.Uid));
        }
    }

    private static bool SameLabels(IDictionary<string, string>? left, IDictionary<string, string>? right) =>
        (left?.Count ?? 0) == (right?.Count ?? 0)
        && (left ?? new Dictionary<string, string>()).All(l => right!.TryGetValue(l.Key, out string? value) && value == l.Value);
}
