using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>The replicas of this node, by UID. One that cannot be opened is reported as faulted and does not affect the others.</summary>
public sealed class ReplicaRegistry(
    AgentOptions options,
    IReplicaEnvironment environment,
    NbdListeners listeners,
    GuestEndpoints guests,
    BufferMemory memory,
    PoolProbe probe,
    StatusBroadcaster broadcaster,
    BoundAddresses addresses,
    ILogger<ReplicaRegistry> log) : IReplicaRegistry, IHostedService
{
    private readonly Lock guard = new();
    private readonly Dictionary<string, Entry> entries = new(StringComparer.Ordinal);

    /// <summary>Includes released replicas.</summary>
    private readonly Dictionary<string, string> poolsByUid = new(StringComparer.Ordinal);

    /// <summary>The replicas that were released and not deleted since. One that is open again is also in <see cref="entries"/>.</summary>
    private readonly Dictionary<string, PoolCopy> released = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource stopping = new();

    private Dictionary<string, Task<string[]>> listings = [];
    private Task adopting = Task.CompletedTask;

    /// <summary>A replica and the number of its running or waiting calls. It is not removed while there are any.</summary>
    private sealed class Entry(Replica replica)
    {
        public Replica Replica => replica;

        public int Calls { get; set; }
    }

    public bool IsAdopted => listings.Count > 0 && adopting.IsCompleted;

    /// <summary>Does not wait for a pool that hangs or cannot be read. Its replicas are opened when it answers.</summary>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        foreach ((string name, PoolSpace space) in probe.Spaces)
        {
            space.Reservations = () => ReservationsIn(name);
        }

        probe.RepairsIn = RepairsIn;
        await listeners.StartAsync(guests.OverTcp, FindForSnapshots, cancellationToken);
        await guests.StartAsync(Find, cancellationToken);
        listings = options.Pools.ToDictionary(pool => pool.Key, pool => ListAsync(pool.Value), StringComparer.Ordinal);
        await WaitForDisksAsync(Task.WhenAll(listings.Values));
        string[] ready = [.. listings.Where(listing => listing.Value.IsCompletedSuccessfully).Select(listing => listing.Key)];
        adopting = Task.WhenAll([AdoptAsync(ready), .. listings.Keys.Except(ready, StringComparer.Ordinal).Select(AdoptLateAsync)]);
        await WaitForDisksAsync(adopting);
        await guests.RestoreAsync();
        log.Ready(options.NodeName, Replicas().Count, addresses.Replication);
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        await stopping.CancelAsync();
        IReadOnlyList<Replica> replicas = Replicas();
        log.ShuttingDown(options.NodeName, replicas.Count);
        TimeSpan drain = options.Limits.ShutdownTimeout;

        // Close the replicas before the listeners, so that acknowledged writes reach both copies while the connections still exist.
        Task closed = Task.WhenAll([guests.StopAsync(drain), .. replicas.Select(r => r.CloseAsync("shutdown", drain))]);
        await Task.WhenAny(closed, Task.Delay(Timeout.Infinite, cancellationToken));
        await listeners.StopAsync(drain);
        log.ShutDown(options.NodeName);
    }

    /// <remarks>An unknown UID is passed on even with MustExist, because a released replica may be in the pool.</remarks>
    public Task<(VolumeStatus Status, bool Created)> PrepareAsync(ReplicaSpec spec, CreatePolicy policy, CancellationToken token)
    {
        if (Find(spec.Uid) is null && Replicas().Count is var held && held >= options.Limits.MaxVolumes)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Exhausted, $"this node holds {held} volumes, which is its limit (--max-volumes)");
        }

        return CallAsync(spec.Uid, PoolOf(spec.Uid, spec.Pool), async replica =>
        {
            bool created = await replica.PrepareAsync(spec, policy, token);
            return (Post(replica), created);
        });
    }

    public Task<VolumeStatus> StartAsync(VolumeRef volume, PeerSpec? peer, ResyncMode resync, CancellationToken token) =>
        ChangeAsync(volume, replica => replica.StartAsync(volume.Term, peer, resync, token));

    public async Task<CheckpointReply> CheckpointAsync(VolumeRef volume, CancellationToken token)
    {
        CheckpointReply? reply = null;
        await ChangeAsync(volume, async replica => reply = await replica.CheckpointAsync(volume.Term, token));
        return reply!;
    }

    public Task<VolumeStatus> StartVerifyAsync(VolumeRef volume, string id, long bytesPerSecond, IReadOnlyList<BlockRange> first) =>
        ChangeAsync(volume, replica => replica.StartVerifyAsync(volume.Term, id, bytesPerSecond, first));

    public ReplicaError? GetError(VolumeRef volume) => Require(volume.Uid).GetError(volume.Term);

    public Task<VolumeStatus> StopAsync(
        VolumeRef volume, bool failover, RecoveryTarget recovery, bool waitForSecondary, CancellationToken token) =>
        ChangeAsync(volume, replica => replica.StopAsync(volume.Term, failover, recovery, waitForSecondary, token));

    public Task<CheckPromotionReply> CheckPromotionAsync(
        VolumeRef volume, RecoveryTarget recovery, bool acceptDataLoss, CancellationToken token) =>
        CallAsync(
            volume.Uid,
            RequirePoolOf(volume.Uid) ?? throw NotFound(volume.Uid),
            replica => replica.CheckPromotionAsync(volume.Term, recovery, acceptDataLoss, token));

    public Task<VolumeStatus> AttachSecondaryAsync(
        VolumeRef volume, PeerSpec? peer, ResyncMode resync, bool wait, CancellationToken token) =>
        ChangeAsync(volume, replica => replica.AttachAsync(volume.Term, peer, resync, wait, token));

    public Task<VolumeStatus> DetachSecondaryAsync(VolumeRef volume, string node, CancellationToken token) =>
        ChangeAsync(volume, replica => replica.DetachAsync(volume.Term, node, token));

    public Task ReleaseAsync(VolumeRef volume, CancellationToken token) =>
        ChangeAsync(volume, replica => replica.ReleaseAsync(volume.Term, token));

    public async Task DeleteAsync(DeleteRequest request, CancellationToken token)
    {
        string uid = request.Volume.Uid;

        if (RequirePoolOf(uid) is { } pool)
        {
            await CallAsync(uid, pool, async replica =>
            {
                await replica.DeleteAsync(request, token);
                return true;
            });
            lock (guard)
            {
                poolsByUid.Remove(uid);
                released.Remove(uid);
            }
        }

        await guests.RemoveAsync(uid, request.VolumeDeleted);
    }

    public IReadOnlyList<VolumeStatus> Status(string uid) =>
        uid.Length > 0 ? [StatusOf(Require(uid))]
        : [.. Replicas().Where(r => r.HasReplica).Select(StatusOf).OrderBy(s => s.Name, StringComparer.Ordinal)];

    /// <summary>Includes released replicas. Does no I/O.</summary>
    public IReadOnlyList<PoolCopy> Copies()
    {
        PoolCopy[] open = [.. Replicas().Where(r => r.HasReplica || r.Spec is not null).Select(r => PoolCopy.Of(r.Status()))];
        lock (guard)
        {
            return [.. open.UnionBy(released.Values, copy => copy.Uid, StringComparer.Ordinal)];
        }
    }

    /// <summary>Includes released replicas. Null if there is no replica, or if its state cannot be read. Does no I/O.</summary>
    public VolumeId? OwnerOf(string uid)
    {
        lock (guard)
        {
            return entries.GetValueOrDefault(uid)?.Replica.Spec is { } spec ? new(spec.Namespace, spec.Name, uid)
                : released.TryGetValue(uid, out PoolCopy? copy) ? new(copy.Namespace, copy.Name, uid)
                : null;
        }
    }

    public VolumeCounters? Counters(string uid) => Find(uid)?.Counters();

    public int Count => Replicas().Count;

    public IReadOnlyList<string> VolumesThatMustStay() => guests.VolumesThatMustStay();

    public StalledDisk? FindStall(string uid, long fencingToken) => guests.FindStall(uid, fencingToken);

    public long ProvisionedBytes(string pool) => Replicas().Where(r => r.Pool == pool).Sum(r => r.SizeBytes + BufferOnDisk(r));

    private Reservation[] ReservationsIn(string pool) =>
    [
        .. Replicas().Where(r => r.Pool == pool).Select(r => new Reservation(r.Uid, r.SizeBytes, BufferOnDisk(r), r.HasLayers)
        {
            ChecksumBytes = ChecksumFormat.FileBytes(r.SizeBytes),
            GrowingBytes = r.GrowingLayer.UsedBytes,
            IsGrowingTemporary = r.GrowingLayer.IsTemporary,
        }),
    ];

    private IEnumerable<KeyValuePair<string, long>> RepairsIn(string pool) =>
        from replica in Replicas()
        where replica.Pool == pool
        let checksums = TryStatus(replica)?.Checksums
        where checksums is not null
        select KeyValuePair.Create(replica.Uid, checksums.RepairedBlocks);

    /// <summary>Null while the replica is being closed, promoted or fenced.</summary>
    private static VolumeStatus? TryStatus(Replica replica)
    {
        try
        {
            return replica.Status();
        }
        catch (Exception e)
            when (e is ReplicationException or StaleTermException or VolumeFaultException or ObjectDisposedException or IOException)
        {
            return null;
        }
    }

    /// <summary>Does no I/O, so that a hung pool cannot block the agent's reports.</summary>
    private long BufferOnDisk(Replica replica) =>
        replica.Spec is { Role: Role.Secondary, WithoutCheckpoints: false } spec && !memory.IsReserved(replica.Uid)
            ? Math.Min(spec.Buffer.LimitBytes, spec.SizeBytes)
            : 0;

    private async Task WaitForDisksAsync(Task work)
    {
        if (await Task.WhenAny(work, Task.Delay(options.Limits.ProbeTimeout)) == work)
        {
            await work;
        }
    }

    private async Task<string[]> ListAsync(string directory)
    {
        while (true)
        {
            try
            {
                await FileThread.RunAsync(() => probe.RequireDisk(directory));
                return await FileThread.RunAsync(() => Paths.Exists(directory)
                    ? Directory.EnumerateDirectories(directory).Where(ReplicaFiles.IsReplica)
                        .Select(path => Path.GetFileName(path)).ToArray()
                    : []);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The probe of the pool reports its faults.
                await Task.Delay(options.Limits.ProbeInterval, stopping.Token);
            }
        }
    }

    private async Task AdoptLateAsync(string pool)
    {
        await listings[pool];
        await AdoptAsync([pool]);
    }

    private Task AdoptAsync(string[] pools)
    {
        List<Task> adoptions = [];
        IEnumerable<(string Pool, string Uid)> listed = pools.SelectMany(pool => listings[pool].Result.Select(uid => (pool, uid)));
        foreach (IGrouping<string, string> found in listed.GroupBy(one => one.Uid, one => one.Pool))
        {
            if (PoolOf(found.Key) is { } known)
            {
                log.FoundTwice(found.Key, known, found.First());
                continue;
            }

            string[] all = [.. found];
            adoptions.Add(CallAsync(found.Key, all[0], async replica =>
            {
                await replica.AdoptAsync(all.Length > 1
                    ? $"the replica exists in the pools {string.Join(" and ", all)}. Move one of them away, and restart the agent"
                    : null);
                return Post(replica);
            }));
        }

        return Task.WhenAll(adoptions);
    }

    /// <summary>An existing replica stays in its pool, even if the pool was renamed.</summary>
    /// <exception cref="VolumeFaultException">The replica is new, and the wanted pool is unknown or unreadable.</exception>
    private string PoolOf(string uid, string wanted)
    {
        if (PoolOf(uid) is { } pool)
        {
            return pool;
        }

        return !listings.TryGetValue(wanted, out Task<string[]>? listing)
            ? throw new VolumeFaultException(
                VolumeFaultKind.InvalidArgument,
                $"pool: expected {string.Join(", ", options.Pools.Keys.Order(StringComparer.Ordinal))}, got {wanted}")
            : !listing.IsCompletedSuccessfully
                ? throw new VolumeFaultException(
                    VolumeFaultKind.Unavailable, $"pool {wanted} of node {options.NodeName} could not be read since its agent started")
            : wanted;
    }

    private string? PoolOf(string uid)
    {
        lock (guard)
        {
            return poolsByUid.GetValueOrDefault(uid);
        }
    }

    /// <exception cref="VolumeFaultException">The replica may be in a pool that has not been read yet.</exception>
    private string? RequirePoolOf(string uid) =>
        PoolOf(uid) ?? (IsAdopted
            ? null
            : throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"node {options.NodeName} is still opening its replicas"));

    private Task<VolumeStatus> ChangeAsync(VolumeRef volume, Func<Replica, Task> call) =>
        CallAsync(volume.Uid, Require(volume.Uid).Pool, async replica =>
        {
            await call(replica);
            return Post(replica);
        });

    /// <summary>
    /// Makes sure that overlapping calls for one UID reach the same object. A replica that was released, deleted or never created is
    /// removed only after its last call, because a waiting Prepare may still open it.
    /// </summary>
    private async Task<T> CallAsync<T>(string uid, string pool, Func<Replica, Task<T>> call)
    {
        Entry entry = Enter(uid, pool);
        try
        {
            return await call(entry.Replica);
        }
        finally
        {
            Leave(entry);
        }
    }

    private Entry Enter(string uid, string pool)
    {
        lock (guard)
        {
            if (!entries.TryGetValue(uid, out Entry? entry))
            {
                entries[uid] = entry = new(new Replica(environment, uid, pool));
                poolsByUid[uid] = pool;
            }

            entry.Calls++;
            return entry;
        }
    }

    private void Leave(Entry entry)
    {
        lock (guard)
        {
            if (--entry.Calls == 0 && !entry.Replica.HasReplica)
            {
                if (entry.Replica is { HoldsSnapshots: false, HasOpenedClosedDisk: false })
                {
                    entries.Remove(entry.Replica.Uid);
                }

                broadcaster.Remove(entry.Replica.Uid);
                if (entry.Replica is { Spec: { } spec, Uid: var uid, Pool: var pool })
                {
                    released[uid] = new()
                    {
                        Uid = uid,
                        Namespace = spec.Namespace,
                        Name = spec.Name,
                        SizeBytes = spec.SizeBytes,
                        Pool = pool,
                        State = CopyState.Released,
                    };
                }
            }
        }
    }

    internal Replica Require(string uid) => Find(uid) ?? throw NotFound(uid);

    internal Replica RequireForSnapshots(string uid) => FindForSnapshots(uid) ?? throw NotFound(uid);

    private Replica? Find(string uid) => FindForSnapshots(uid) is { HasReplica: true } replica ? replica : null;

    /// <summary>Includes a released replica, which stays loaded until its deletion if it had snapshots.</summary>
    private Replica? FindForSnapshots(string uid)
    {
        lock (guard)
        {
            Replica? replica = entries.GetValueOrDefault(uid)?.Replica;
            return replica is { HasReplica: true } or { HoldsSnapshots: true } ? replica : null;
        }
    }

    internal IReadOnlyList<Replica> Replicas()
    {
        lock (guard)
        {
            return [.. entries.Values.Select(entry => entry.Replica)];
        }
    }

    private VolumeFaultException NotFound(string uid) =>
        new(VolumeFaultKind.NotFound, $"node {options.NodeName} has no replica of volume {uid}");

    private VolumeStatus StatusOf(Replica replica)
    {
        VolumeStatus status = replica.Status();
        status.DataBytes = probe.Spaces.GetValueOrDefault(status.Pool)?.DataBytesOf(status.Uid) ?? 0;
        return status;
    }

    private VolumeStatus Post(Replica replica)
    {
        VolumeStatus status = StatusOf(replica);
        if (replica.HasReplica)
        {
            broadcaster.Post(status);
        }

        return status;
    }
}
