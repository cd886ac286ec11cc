using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Cluster;

namespace Colo.Operator.Drains;

/// <param name="Volumes">The volumes that have a copy on the node, including a former copy that is not deleted yet.</param>
internal sealed record DrainNode(string Name, IReadOnlyList<ReplicatedVolume> Volumes)
{
    /// <summary>NAMESPACE/NAME of the copies that belong to no volume. Their objects may be about to be restored.</summary>
    public IReadOnlyList<string> Orphans { get; init; } = [];

    /// <summary>The snapshots that the node holds, and that have no backup.</summary>
    public IReadOnlyList<ReplicatedVolumeSnapshot> Snapshots { get; init; } = [];

    /// <summary>NAMESPACE/NAME of the VMs that hold the node. See <see cref="DrainPlanner.NodeHeldBy"/>.</summary>
    public IReadOnlyList<string> Vms { get; init; } = [];

    public bool IsDraining { get; init; }

    /// <summary>See <see cref="DrainConsent"/>.</summary>
    public bool IsDrainAllowed { get; init; }

    public bool IsExcluded { get; init; }

    public bool IsReady { get; init; }

    public bool AgentAnswers { get; init; }

    /// <summary>Its guard runs. Kubernetes evicts a pod that has not started, whatever its budget says.</summary>
    public bool IsGuarded { get; init; }
}

/// <param name="WaitReason">Null unless a drain of the node is waiting.</param>
internal sealed record DrainPlan(bool NeedsGuard, string? WaitReason = null);

/// <summary>
/// A node with a copy has a guard before any drain begins, so a slow or absent operator delays a drain instead of missing it. The guard is
/// removed when each of the node's volumes is served by a guarded node that stays, and its VMs have left. A volume with three copies
/// also keeps a secondary in sync.
/// </summary>
internal static class DrainPlanner
{
    /// <summary>Leaves room for the advice in the 1 KiB of an Event.</summary>
    private const int MaxDetailLength = 500;

    public static DrainPlan Plan(DrainNode node, IReadOnlyDictionary<string, DrainNode> nodes)
    {
        if (!node.IsDraining)
        {
            return new(NeedsGuard: node.Volumes.Count + node.Orphans.Count + node.Snapshots.Count + node.Vms.Count > 0);
        }

        string[] obstacles =
        [
            .. from volume in node.Volumes
               let obstacle = Obstacle(volume, nodes) ?? UnfinishedMove(volume.Status, node) ?? LastSecondary(volume, node, nodes)
               where obstacle is not null
               select $"{volume.Metadata.Namespace}/{volume.Metadata.Name}: {obstacle}",

            .. from snapshot in node.Snapshots
               where !snapshot.Status!.Nodes.Any(holder => nodes.GetValueOrDefault(holder) is { IsDraining: false, AgentAnswers: true })
               select $"{snapshot.Metadata.Namespace}/{snapshot.Spec.Volume}: no node that stays has its snapshot {snapshot.Metadata.Name}",

            // The last report of a dead node includes the volumes that were deleted since.
            .. from orphan in node.Orphans
               where node.AgentAnswers || node.IsReady
               select $"{orphan}: its copy has no volume. Restore the volume, or delete the copy with `kubectl colo orphans`",
        ];
        if (obstacles.Length == 0 || node.IsDrainAllowed)
        {
            // Karpenter evicts no VM's pod, so it never sees that pod's budget. Each VM applies the consent itself.
            return node.Vms.Min(StringComparer.Ordinal) is { } vm
                ? new(NeedsGuard: true, $"A drain of {node.Name} waits until the VM {vm} has left. Its status says what it does")
                : new(NeedsGuard: false);
        }

        int count = obstacles.DistinctBy(obstacle => obstacle.Split(':')[0], StringComparer.Ordinal).Count();
        string first = obstacles.Min(StringComparer.Ordinal)!;
        return new(
            NeedsGuard: true,
            $"A drain of {node.Name} waits until {(count == 1 ? "1 volume is" : $"{count} volumes are")} served by "
            + $"a schedulable node. {first[..Math.Min(first.Length, MaxDetailLength)]}. "
            + "If the node will return with its disk, you can run: "
            + $"kubectl annotate node {node.Name} {NodeInventory.AllowDrainAnnotation}=true");
    }

    /// <summary>The node that must stay on until the guest has migrated, has been taken over or has shut down. Otherwise null.</summary>
    public static string? NodeHeldBy(VmStatus? vm) =>
        vm is { HoldsNode: true } or { Record.ShutdownTime: not null } or { Record: { Failover: not null, Secondary: not null } }
            ? vm.Record.Primary?.Node
            : null;

    private static string? Obstacle(ReplicatedVolume volume, IReadOnlyDictionary<string, DrainNode> nodes)
    {
        ReplicatedVolumeStatus status = volume.Status ?? new();
        if (status.Phase == VolumePhase.Deleting)
        {
            return null;
        }

        if (nodes.GetValueOrDefault(status.CurrentPrimary) is not { IsDraining: false, AgentAnswers: true } primary || !IsServed(status))
        {
            bool isUnexplained = status is { Phase: VolumePhase.Protected, NextSecondary: null };
            return Unapplied(status) ?? (isUnexplained ? $"its primary is still on {status.CurrentPrimary}" : status.Message);
        }

        return primary.IsGuarded ? null : $"the pod {DrainGuards.NameFor(primary.Name)} does not run yet";
    }

    /// <summary>The copy on an excluded node is leaving. The volume would have one copy if the node stopped before that.</summary>
    private static string? UnfinishedMove(ReplicatedVolumeStatus? status, DrainNode node)
    {
        if (status is null or { Phase: VolumePhase.Deleting } || node.Name == status.NextSecondary
            || !status.Secondaries().Any(copy => copy.Node == node.Name))
        {
            return null;
        }

        bool cannotMove = status.Conditions.Any(
            c => c is { Type: ConditionType.SpecApplied, Reason: UnappliedSpec.NoPlacement or UnappliedSpec.InvalidSpec });
        return status.NextSecondary is not null || (node.IsExcluded && !cannotMove) ? status.Message : null;
    }

    /// <summary>
    /// A volume has three copies so that it can still fail over during maintenance. So a drain waits for a copy that is away or catches up.
    /// A cordon of that copy's node is no reason to wait, because a tool may cordon many nodes and then drain them in any order.
    /// </summary>
    private static string? LastSecondary(ReplicatedVolume volume, DrainNode node, IReadOnlyDictionary<string, DrainNode> nodes)
    {
        if (volume is not { Spec.Replicas: > 2, Status: { Phase: not VolumePhase.Deleting } status } || !node.AgentAnswers
            || !status.Candidates().Contains(node.Name))
        {
            return null;
        }

        SecondaryCopy[] others = [.. status.Secondaries().Where(copy => copy.Node != node.Name)];
        return others is [var absent, ..]
            && !others.Any(copy => copy.State == SecondaryState.InSync && nodes.GetValueOrDefault(copy.Node) is { AgentAnswers: true })
                ? $"it would have only one copy, until that on {absent.Node} is in sync"
                : null;
    }

    private static string? Unapplied(ReplicatedVolumeStatus status) =>
        status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.SpecApplied, Status: "False" })?.Message;

    /// <summary>A change of the primary sets the phase before the conditions. A volume is not Ready during its fill.</summary>
    private static bool IsServed(ReplicatedVolumeStatus status) =>
        status.Phase is not (VolumePhase.FailingOver or VolumePhase.Faulted)
        && status.Replicas.Any(r => r.Node == status.CurrentPrimary && r.InSync)
        && status.Conditions.FirstOrDefault(c => c.Type == ConditionType.Ready)
            is { Status: "True" } or { Reason: "Filling" or "FillFailed" };
}
