using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;
using Grpc.Core;

namespace Colo.Operator.Nodes;

/// <summary>Finds the copies without a volume, and deletes them on request. Thread-safe.</summary>
internal sealed class Orphans(
    ClusterWatch cluster, CopyLists lists, LiveVolumes live, VolumeUsers users, VolumeEventSender events, TimeProvider time,
    ILogger<Orphans> log)
{
    private const int MaxReasonLength = 300;
    private static readonly TimeSpan DeleteTimeout = TimeSpan.FromSeconds(30);

    /// <summary>Listing all volumes is costly. Only a volume outside the cache can make a verdict wrong meanwhile.</summary>
    private static readonly TimeSpan MaxVerdictAge = TimeSpan.FromMinutes(5);

    /// <summary>The UIDs of the volumes that have had an Event about an orphan of their name.</summary>
    private readonly ConcurrentDictionary<string, bool> warned = new(StringComparer.Ordinal);

    /// <summary>The nodes share one list, because each would need memory for all volumes.</summary>
    private readonly SemaphoreSlim turn = new(1);

    private volatile Verdicts? latest;

    /// <summary>Returns those of the copies that the API server confirms as orphans.</summary>
    public async Task<Orphan[]> FindAsync(IEnumerable<PoolCopy> copies, CancellationToken token)
    {
        PoolCopy[] unowned = [.. copies.Where(c => !cluster.HasVolume(c.Uid))];
        if (unowned.Length == 0)
        {
            return [];
        }

        IReadOnlyDictionary<string, bool> verdicts = await JudgeAsync(unowned, token);
        foreach (PoolCopy orphan in unowned.Where(c => verdicts[c.Uid] && c.State != CopyState.SetAside))
        {
            WarnNamesake(orphan);
        }

        return
        [
            .. unowned.Where(c => verdicts[c.Uid]).OrderBy(c => c.Uid, StringComparer.Ordinal)
                .Select(c => new Orphan(c.Uid, c.Namespace, c.Name, c.Pool, c.SizeBytes, c.State)),
        ];
    }

    /// <summary>Makes the next search read the node's copies and the volumes again.</summary>
    public void Expire(string node)
    {
        lists.Expire(node);
        latest = null;
    }

    public void Forget(string node) => lists.Forget(node);

    /// <returns>Null if the node has no such copy any more. Otherwise the reason why it stays.</returns>
    public async Task<string?> DeleteAsync(string node, string uid, CancellationToken token)
    {
        try
        {
            lists.Expire(node);
            CopyList list = await lists.GetAsync(node, token);
            PoolCopy[] copies = [.. (list.Copies ?? []).Where(c => c.Uid == uid)];
            if (copies.Length == 0)
            {
                return list.Incomplete;
            }

            // Another copy may have the name that a damaged one has lost.
            PoolCopy named = copies.Concat(lists.OfAllNodes).FirstOrDefault(c => c.Uid == uid && c.Name.Length > 0) ?? copies[0];
            if (WhyNeeded(named, await live.PersistentVolumesAsync(token), await live.ListAsync(token)) is { } reason)
            {
                return reason;
            }

            await DeleteOnAgentAsync(node, named, copies.Any(c => c.State == CopyState.SetAside), token);
            log.OrphanDeleted(uid, node);
            return null;
        }
        catch (Exception e) when (e is RpcException or ApiException or ObjectDisposedException)
        {
            token.ThrowIfCancellationRequested();
            return Printable.Of(e is ApiException ? e.Message : Cause.Of(e), MaxReasonLength);
        }
    }

    private async Task<IReadOnlyDictionary<string, bool>> JudgeAsync(PoolCopy[] unowned, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        if (latest is { } known && time.GetElapsedTime(known.At) <= MaxVerdictAge && unowned.All(c => known.IsOrphan.ContainsKey(c.Uid)))
        {
            return known.IsOrphan;
        }

        // The copies are listed before the volumes, so the copy of a new volume is never taken for an orphan.
        PoolCopy[] all =
            [.. unowned.Concat(lists.OfAllNodes.Where(c => !cluster.HasVolume(c.Uid))).DistinctBy(c => c.Uid, StringComparer.Ordinal)];
        LiveVolumeList volumes = await live.ListAsync(token);
        Dictionary<string, bool> verdicts = all.ToDictionary(c => c.Uid, c => volumes.WhyNoOrphan(c) is null, StringComparer.Ordinal);
        latest = new(verdicts, time.GetTimestamp());
        return verdicts;
    }

    /// <summary>The Event omits the orphan's UID, which would let the tenant adopt it.</summary>
    private void WarnNamesake(PoolCopy orphan)
    {
        if (cluster.Volume(new(orphan.Namespace, orphan.Name)) is { Value.Status.RecordRevision: not null } volume
            && volume.Value.DataUid != orphan.Uid && warned.TryAdd(volume.Uid, true))
        {
            events.Send(volume, new(
                EventReason.StaleReplicaRefused,
                "a node holds a copy of an earlier volume of this name. This volume does not have its data. See `kubectl colo orphans`",
                IsWarning: true));
        }
    }

    private string? WhyNeeded(PoolCopy copy, ILookup<ObjectKey, string> persistent, LiveVolumeList list)
    {
        if (list.WhyNoOrphan(copy) is { } reason)
        {
            return reason;
        }

        ObjectKey key = new(copy.Namespace, copy.Name);
        if (list.Volumes.Any(v => v.Key == key && !v.HasRecord))
        {
            return $"the volume {key} has no record and may need this copy. If it does not, delete that volume first";
        }

        VolumeUse use = (list.Volumes.Any(v => v.Key == key) ? VolumeUse.None : users.Of(key)) with
        {
            HasGuest = cluster.Agents.Nodes.Select(cluster.Agents.Describe)
                .Any(agent => agent.Answers && agent.Volumes.Any(v => v.Uid == copy.Uid && v.GuestConnections > 0)),
        };
        if (use.AgainstDeletion is { } awaited)
        {
            return $"it is in use, and stays until {awaited}";
        }

        // A PersistentVolume names no namespace, and a former installation may have used another. A copy without a name fits any.
        HashSet<ObjectKey> recorded = [.. list.Volumes.Where(v => v.HasRecord).Select(v => v.Key)];
        return persistent.FirstOrDefault(p => !recorded.Contains(p.Key) && (copy.Name.Length == 0 || copy.Name == p.Key.Name)) is { } lost
            ? $"the PersistentVolume {lost.First()} has lost its volume and may need this copy. If it does not, delete it first"
            : null;
    }

    private async Task DeleteOnAgentAsync(string node, PoolCopy copy, bool hasSetAside, CancellationToken token)
    {
        string uid = copy.Uid;
        VolumeId[] judged = VolumeId.Parse($"{copy.Namespace}/{copy.Name}/{uid}") is { } named ? [named] : [];
        Contracts.Agent.AgentClient agent = new VolumeAgents(cluster.Agents, judged).Client(node);
        CallOptions call = new(deadline: (time.GetUtcNow() + DeleteTimeout).UtcDateTime, cancellationToken: token);

        // An orphan has no record that could name a term. The agent checks again that the volume is gone.
        await agent.DeleteAsync(new() { Volume = new() { Uid = uid, Term = long.MaxValue }, VolumeDeleted = true }, call);
        if (hasSetAside)
        {
            await agent.Inventory.DeleteSetAsideAsync(new() { Uid = uid }, call);
        }
    }

    /// <param name="IsOrphan">By UID, for each copy without a cached volume.</param>
    private sealed record Verdicts(IReadOnlyDictionary<string, bool> IsOrphan, long At);
}
