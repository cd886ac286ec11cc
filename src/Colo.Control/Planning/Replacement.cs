using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Moves the secondary off a lost or excluded node, or to a node that stays if both are drained. The primary must be serving under the
/// record's term, so that the old copy is not the only one. After the record changes, only a forced failover promotes the old copy. It is
/// deleted when the new one is in sync. A secondary that is not lost leaves by a move, see <see cref="Membership"/>.
/// </summary>
public static class Replacement
{
    /// <summary>A node object that was deleted may be registered again a moment later.</summary>
    public static readonly TimeSpan GoneGrace = TimeSpan.FromSeconds(30);

    /// <summary>A new copy needs time to be attached, even if replaceAfter is shorter.</summary>
    private static readonly TimeSpan ShortestUnfilled = TimeSpan.FromMinutes(1);

    /// <summary>Each failed move leaves a copy behind. After this many, the cause is probably on the primary's node.</summary>
    private const int MaxFailedMoves = 2;

    /// <summary>A move gives up a target after attempts for this long.</summary>
    private static readonly TimeSpan FailedTargetTimeout = TimeSpan.FromMinutes(1);

    /// <summary>Returns why this secondary must leave, or null.</summary>
    public static string? Due(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (input.Candidates is null || !MayLeaveSecondary(record, primary))
        {
            return null;
        }

        string node = secondary?.Node ?? record.Secondary;
        Duration limit = input.Spec.Failover.ReplaceAfter;
        bool IsDrained(string other) => input.Facts(other) is { Schedulable: false } or { IsRemoved: true };
        return node.Length == 0 ? "there is no secondary"
            : input.Facts(node) switch
            {
                { Excluded: true } => $"{node} is excluded from placement",
                _ when input.IsSiteShutDown => null,
                _ when input.Facts(record.Primary) is { Schedulable: false } && IsDrained(node)
                    && record.Secondaries.All(copy => copy.Node == record.NextSecondary || IsDrained(copy.Node)) =>
                    $"neither {record.Primary} nor {node} is schedulable",
                null when secondary is { Answers: false } && secondary.SilentFor >= GoneGrace => $"the node {node} is gone",
                _ when primary.Connected && record.IsInSync(node) => null, // Only its agent's calls fail.
                _ when FillRecovery.GivesUpSecondary(input, record, secondary) => $"{node} does not answer during the fill",
                _ when limit.Value > TimeSpan.Zero && secondary?.Outage >= limit.Value =>
                    $"{node} has been unavailable for {limit} (spec.failover.replaceAfter)",
                _ when StaysUnfilled(input, record, primary, secondary) && Leftovers(input, record).Count() < MaxFailedMoves =>
                    $"no resync of {node} has worked for {limit} (spec.failover.replaceAfter)",
                _ => null,
            };
    }

    /// <summary>
    /// A guest reaches its volume only on the nodes of the replicas, so a move would stop a VM that has survived the failure.
    /// The wait outlasts the connection, because the guest may be reconnecting to a restarted agent. It is short on a cordoned node,
    /// whose guests a drain has evicted.
    /// </summary>
    public static bool WaitsForGuest(VolumeInput input, ObservedReplica? secondary) =>
        secondary is not null && input.Facts(secondary.Node) is { Excluded: false } node
        && secondary.SinceGuest < (node.Schedulable ? input.Spec.Failover.ReplaceAfter.Value : GoneGrace);

    internal static bool MayLeaveSecondary(VolumeRecord record, ObservedReplica primary) => primary.IsPrimaryOf(record.Term)
        && primary.State is
            ReplicaState.Prepared or ReplicaState.Degraded or ReplicaState.Done or ReplicaState.Running or ReplicaState.Syncing;

    /// <summary>For example, its pool is full or its port is blocked. A copy that may have writes of its own waits for the user.</summary>
    internal static bool StaysUnfilled(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (secondary is null)
        {
            return false;
        }

        (TimeSpan limit, TimeSpan unfilled) = (input.Spec.Failover.ReplaceAfter.Value, input.UnfilledFor(secondary.Node));
        bool isOverdue = limit > TimeSpan.Zero && unfilled >= limit && unfilled >= ShortestUnfilled;
        bool hasNoOwnWrites = !primary.Rejects(secondary.Node) && Rebuild.Descends(primary, secondary);
        return isOverdue && hasNoOwnWrites && !IsAttached(record, primary, secondary.Node);
    }

    /// <summary>Returns the node for a new secondary, or null.</summary>
    /// <param name="leaving">The secondary that it replaces. Null: it is a further copy.</param>
    public static string? Target(VolumeInput input, VolumeRecord record, string? leaving, out string refusal)
    {
        if (input.Candidates is null)
        {
            refusal = "no further node is available";
            return input.Nodes.FirstOrDefault(n => n is { IsAvailable: true, IsAgentOutdated: false } && !record.Names(n.Node))?.Node;
        }

        string preferred = Gathering.Successor(input, record, leaving) ?? input.Spec.Placement.SecondaryNode;
        return Target(input, record, leaving, preferred, out refusal) is { } best
            ? AlternativeTo(best, input, record, leaving) ?? best
            : null;
    }

    /// <summary>True if the move keeps failing, and should begin again on another node.</summary>
    internal static bool GivesUpTarget(VolumeInput input, VolumeRecord record) =>
        record.Without(record.NextSecondary) is var before && Leftovers(input, record).Count() < MaxFailedMoves
        && before.Secondaries.Any(copy => AlternativeTo(record.NextSecondary, input, before, copy.Node) is not null);

    /// <summary>Null unless copies to the node keep failing. The disks of a VM must not choose different nodes.</summary>
    private static string? AlternativeTo(string node, VolumeInput input, VolumeRecord record, string? leaving)
    {
        if (input.FailingFor(node) < FailedTargetTimeout || input.Group is { Disks.Count: > 1 })
        {
            return null;
        }

        NodeFacts[] others = [.. input.Candidates!.Where(n => record.Names(n.Name) || input.FailingFor(n.Name) < FailedTargetTimeout)];
        return Target(input with { Candidates = others }, record, leaving, input.Spec.Placement.SecondaryNode, out _);
    }

    /// <summary>If the preferred node does not fit, returns another one. A second copy matters more than its place.</summary>
    /// <remarks>A volume without a second copy also takes a node that has no room for its snapshots.</remarks>
    internal static string? Target(VolumeInput input, VolumeRecord record, string? leaving, string preferred, out string refusal)
    {
        string[] staying = [record.Primary, .. record.Secondaries.Select(copy => copy.Node).Where(node => node != leaving)];
        bool isProtected = record.SecondaryState == SecondaryState.InSync && input.Replica(record.Primary) is not { DefersStale: true };
        NodeFacts[] nodes = [.. input.Candidates!.Select(node => input.WithIncomingData(WithoutOwnCopy(input, node)))];
        return Choose(input.SpecWithSnapshots(record), out refusal) ?? (isProtected ? null : Choose(input.SpecWithDiskSize, out refusal));

        string? Choose(ReplicatedVolumeSpec sized, out string why)
        {
            try
            {
                why = "";
                ReplicatedVolumeSpec spec = sized with { Placement = input.Spec.Placement with { SecondaryNode = preferred } };
                return Placement.ChooseSecondary(input.Uid, spec, staying, leaving, nodes, needsCurrentAgent: isProtected);
            }
            catch (PlacementException e)
            {
                why = e.Message;
                return null;
            }
        }
    }

    /// <summary>A leftover is deleted only after the move. Its node needs no new space, because the move reuses that copy.</summary>
    private static NodeFacts WithoutOwnCopy(VolumeInput input, NodeFacts node) =>
        input.Replica(node.Name) is { Answers: true, SizeBytes: > 0 } copy
        && node.Pools.GetValueOrDefault(input.Spec.StoragePool) is { } pool
            ? node with
            {
                FreeVolumes = node.FreeVolumes + 1,
                Pools = new Dictionary<string, PoolFacts>(node.Pools, StringComparer.Ordinal)
                {
                    [input.Spec.StoragePool] = pool with
                    {
                        FreeBytes = Math.Max(pool.FreeBytes, 0) + Math.Min(copy.SizeBytes, input.SpecWithDiskSize.Size.Bytes)
                            + copy.SnapshotBytes,
                    },
                },
            }
            : node;

    /// <summary>
    /// Detaches first. Otherwise the primary would record the old secondary again at the end of a resync. A copy with writes of its own
    /// that a user has admitted is set aside, because the resync might overwrite it.
    /// </summary>
    public static VolumeAction Step(VolumeInput input, VolumeRecord record, ObservedReplica primary, string target, string reason) =>
        IsAttached(primary) ? new VolumeAction.DetachSecondary(primary.Node, record.Term)
            : Leftovers(input, record).FirstOrDefault(
                l => l.MayHaveOwnWrites && l.Node == target && input.TrustedNodes.Contains(target)) is { } setAside ? setAside
            : FillRecovery.IsAbandoned(record, input.Replica(target)) ? new VolumeAction.DeleteReplica(target, record.Term, record)
            : new VolumeAction.ReplaceRecord(
                record,
                record.WithSecondaries([new(target, SecondaryState.Syncing), .. record.OtherSecondaries]) with { Initialized = true },
                reason);

    /// <summary>The primary's only peer is not the first secondary. It would reject an attach of that one.</summary>
    public static bool IsMisattached(VolumeRecord record, ObservedReplica primary)
    {
        // A primary that has restarted before it detached a former secondary only needs the new address.
        bool staysInSync = record.SecondaryState == SecondaryState.InSync
            && (primary.Suspended || record.Candidates.Any(node => IsAttached(record, primary, node)));
        return IsAttached(primary) && primary.PeerNode is { } peer && peer != record.Secondary && !staysInSync;
    }

    /// <summary>The primary replicates to another agent than the one that has the secondary's name now, such as its clone.</summary>
    public static bool IsAttachedToFormerAgent(ObservedReplica primary, ObservedReplica? secondary) =>
        IsAttached(primary) && primary is { Connected: true, ReplicationAddress.Length: > 0 }
        && secondary is { Role: Role.Secondary, Connected: false, ReplicationAddress.Length: > 0 }
        && secondary.ReplicationAddress != primary.ReplicationAddress && (primary.PeerNode ?? secondary.Node) == secondary.Node;

    public static bool IsAttached(ObservedReplica primary) => primary.State is ReplicaState.Running or ReplicaState.Syncing;

    internal static bool IsAttached(VolumeRecord record, ObservedReplica primary, string node) =>
        IsAttached(primary) && ((primary.PeerNode ?? record.Secondary) == node || primary.PeerOf(node) is { Connected: true });

    /// <summary>Names the node only if another secondary is to stay attached. An outdated agent would ignore the name.</summary>
    internal static VolumeAction.DetachSecondary Detach(VolumeRecord record, ObservedReplica primary, string node) =>
        new(primary.Node, record.Term, record.Candidates.Any(other => other != node) && !primary.IsAgentOutdated ? node : "");

    public static IEnumerable<VolumeAction.DeleteReplica> Leftovers(VolumeInput input, VolumeRecord record) =>
        from node in input.Nodes
        where node is { Answers: true, IsOpening: false } && node.Node != record.Primary && !record.ReplicatesTo(node.Node)
        where node.State != ReplicaState.Absent || input.Holders.Contains(node.Node)
        where !ReportTrust.IsStranger(input, node.Node)
        where !node.HasSnapshots // The snapshots' planner removes them when the current copies have them.
        select new VolumeAction.DeleteReplica(node.Node, Math.Max(record.Term, node.Term), record)
        {
            MayHaveOwnWrites = (node.IsReplicating && node.Term < record.Term)
                || (input.Replica(record.Primary) is { } primary && !Rebuild.Descends(primary, node)),
        };
}
