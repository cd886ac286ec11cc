using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Moves the secondary off a lost or excluded node, or to a node that stays if both are drained. The primary must be serving under the
/// record's term, so that the old copy is not the only one. After the record changes, only a forced failover promotes the old copy. It is
/// deleted when the new one is in sync. A secondary that is not lost leaves by a <see cref="Move"/>.
/// </summary>
public static class Replacement
{
    /// <summary>A node object that was deleted may be registered again a moment later.</summary>
    public static readonly TimeSpan GoneGrace = TimeSpan.FromSeconds(30);

    /// <summary>A new copy needs time to be attached, even if replaceAfter is shorter.</summary>
    private static readonly TimeSpan ShortestUnfilled = TimeSpan.FromMinutes(1);

    /// <summary>Each failed move leaves a copy behind. After this many, the cause is probably on the primary's node.</summary>
    private const int MaxFailedMoves = 2;

    public static string? Due(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (input.Candidates is null || !MayLeaveSecondary(record, primary))
        {
            return null;
        }

        return record.Secondary.Length == 0 ? "there is no secondary"
            : input.Facts(record.Secondary) switch
            {
                { Excluded: true } => $"{record.Secondary} is excluded from placement",
                { Schedulable: false } or { IsRemoved: true } when input.Facts(record.Primary) is { Schedulable: false } =>
                    $"neither {record.Primary} nor {record.Secondary} is schedulable",
                null when secondary is { Answers: false } && secondary.SilentFor >= GoneGrace => $"the node {record.Secondary} is gone",
                _ when primary.Connected && record.SecondaryState == SecondaryState.InSync => null, // Only its agent's calls fail.
                _ when FillRecovery.GivesUpSecondary(input, record, secondary) => $"{record.Secondary} does not answer during the fill",
                _ when StaysAway(secondary, input.Stalls, input.Spec.Failover.ReplaceAfter) =>
                    $"{record.Secondary} has been unavailable for {input.Spec.Failover.ReplaceAfter} (spec.failover.replaceAfter)",
                _ when StaysUnfilled(input, primary, secondary) && Leftovers(input, record).Count() < MaxFailedMoves =>
                    $"no resync of {record.Secondary} has worked for {input.Spec.Failover.ReplaceAfter} (spec.failover.replaceAfter)",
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
    internal static bool StaysUnfilled(VolumeInput input, ObservedReplica primary, ObservedReplica? secondary)
    {
        (TimeSpan limit, TimeSpan unfilled) = (input.Spec.Failover.ReplaceAfter.Value, input.Stalls.SecondaryUnfilled);
        bool isOverdue = limit > TimeSpan.Zero && unfilled >= limit && unfilled >= ShortestUnfilled;
        bool hasNoOwnWrites = !primary.RejectsSecondary && secondary is not null && Rebuild.Descends(primary, secondary);
        return isOverdue && hasNoOwnWrites && !IsAttached(primary);
    }

    private static bool StaysAway(ObservedReplica? secondary, Stalls stalls, TimeSpan replaceAfter) =>
        replaceAfter > TimeSpan.Zero && secondary is not null
        && new[] { secondary.PoolFailingFor, secondary.SilentFor, stalls.SecondaryUnreachable }.Max() >= replaceAfter;

    public static string? Target(VolumeInput input, VolumeRecord record, out string refusal) =>
        Target(input, record, Gathering.Successor(input, record) ?? input.Spec.Placement.SecondaryNode, out refusal) is { } best
            ? AlternativeTo(best, input, record) ?? best
            : null;

    /// <summary>True if the move keeps failing, and should begin again on another node.</summary>
    internal static bool GivesUpTarget(VolumeInput input, VolumeRecord record) =>
        AlternativeTo(record.NextSecondary, input, record) is not null && Leftovers(input, record).Count() < MaxFailedMoves;

    /// <summary>Null unless moves to the node keep failing. The disks of a VM must not choose different nodes.</summary>
    private static string? AlternativeTo(string node, VolumeInput input, VolumeRecord record)
    {
        if (!input.FailedTargets.Contains(node) || input.Group is { Disks.Count: > 1 })
        {
            return null;
        }

        NodeFacts[] others = [.. input.Candidates!.Where(n => n.Name == record.Primary || !input.FailedTargets.Contains(n.Name))];
        return Target(input with { Candidates = others }, record, input.Spec.Placement.SecondaryNode, out _);
    }

    /// <summary>If the preferred node does not fit, returns another one. A second copy matters more than its place.</summary>
    /// <remarks>A volume without a second copy also takes a node that has no room for its snapshots.</remarks>
    internal static string? Target(VolumeInput input, VolumeRecord record, string preferred, out string refusal) =>
        Target(input, record, input.SpecWithSnapshots(record), preferred, out refusal)
        ?? (record.SecondaryState == SecondaryState.InSync && input.Replica(record.Primary) is not { DefersStale: true }
            ? null
            : Target(input, record, input.SpecWithDiskSize, preferred, out refusal));

    private static string? Target(VolumeInput input, VolumeRecord record, ReplicatedVolumeSpec sized, string preferred, out string refusal)
    {
        ReplicatedVolumeSpec spec = sized with { Placement = input.Spec.Placement with { SecondaryNode = preferred } };
        try
        {
            refusal = "";
            NodeFacts[] nodes = [.. input.Candidates!.Select(node => input.WithIncomingData(WithoutOwnCopy(input, node)))];
            return Placement.ChooseSecondary(input.Uid, spec, record.Primary, record.Secondary, nodes);
        }
        catch (PlacementException e)
        {
            refusal = e.Message;
            return null;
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
                record, record with { Secondary = target, SecondaryState = SecondaryState.Syncing, Initialized = true }, reason);

    /// <summary>The primary replicates to a node that the record no longer names. It would reject an additional secondary.</summary>
    public static bool IsMisattached(VolumeRecord record, ObservedReplica primary)
    {
        // A primary that has restarted at the end of a move only needs the new address.
        bool endsMove = record.SecondaryState == SecondaryState.InSync && (primary.Suspended || primary.Move?.Node == record.Secondary);
        return IsAttached(primary) && primary.PeerNode is { } peer && peer != record.Secondary && !endsMove;
    }

    /// <summary>The primary replicates to another agent than the one that has the secondary's name now, such as its clone.</summary>
    public static bool IsAttachedToFormerAgent(ObservedReplica primary, ObservedReplica? secondary) =>
        IsAttached(primary) && primary is { Connected: true, ReplicationAddress.Length: > 0 }
        && secondary is { Role: Role.Secondary, Connected: false, ReplicationAddress.Length: > 0 }
        && secondary.ReplicationAddress != primary.ReplicationAddress;

    public static bool IsAttached(ObservedReplica primary) => primary.State is ReplicaState.Running or ReplicaState.Syncing;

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
