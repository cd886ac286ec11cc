using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Steers the disks of VMs to nodes with room. It remembers each choice until the volumes show it, so that VMs that choose at the same time
/// do not count on the same room. It is safe to lose. Not thread-safe.
/// </summary>
public sealed class RoomSteering
{
    /// <summary>A short job on the other node is not worth a copy of the disks.</summary>
    public static readonly TimeSpan Delay = TimeSpan.FromMinutes(1);

    /// <summary>The same for a VM that is down. A node that has just booted reports itself as ready within this time.</summary>
    public static readonly TimeSpan DelayIfDown = TimeSpan.FromSeconds(20);

    /// <summary>After a move, pods that come and go must not drive the copies of a running VM on at once.</summary>
    public static readonly TimeSpan Rest = TimeSpan.FromMinutes(30);

    /// <summary>Each reconcile of a disk renews the choice, and the longest pause between two is half of this.</summary>
    private static readonly TimeSpan ChoiceLifetime = TimeSpan.FromMinutes(1);

    private readonly Dictionary<string, (string[] Nodes, DateTimeOffset At)> choices = new(StringComparer.Ordinal);
    private readonly Dictionary<string, (AvoidedNode From, DateTimeOffset At)> moves = new(StringComparer.Ordinal);
    private readonly Dictionary<string, (DateTimeOffset Since, DateTimeOffset At)> waits = new(StringComparer.Ordinal);

    /// <summary>Adds the nodes that lack room to those that the group avoids.</summary>
    /// <param name="status">The VM's last status.</param>
    public DiskGroup Steer(
        DiskGroup group, VmDemand vm, VmStatus? status, RoomLedger ledger, IReadOnlyList<NodeFacts> nodes, DateTimeOffset now)
    {
        choices.Remove(vm.Id);
        AvoidedNode[] toLeave = !vm.WantsToRun ? []
            : vm.Node is null ? OfWaitingVm(group, vm, ledger, nodes)
            : OfRunningVm(vm, status, ledger, nodes, now);
        if (vm.Node is null && toLeave.Length > 0)
        {
            DateTimeOffset since = waits.TryGetValue(vm.Id, out (DateTimeOffset Since, DateTimeOffset At) wait) ? wait.Since : now;
            waits[vm.Id] = (since, now);
            toLeave = now - since >= DelayIfDown ? toLeave : [];
        }
        else
        {
            waits.Remove(vm.Id);
        }

        bool isSettled = group is { IsNew: false, IsApart: false, ReasonToLeave: null } && group.Disks.All(disk => disk.IsInSync)
            && vm.Copies.All(node => Find(nodes, node) is { AgentAnswers: true, Schedulable: true, Excluded: false });
        if ((isSettled && toLeave.Length == 0) || !nodes.Any(node => ledger.FreeOn(node.Name) is not null))
        {
            return group;
        }

        Forget(now);
        DiskGroup steered = With(toLeave, Crowded(vm.IsDisplaced ? null : vm.Node));
        if (group.IsNew && steered.Destination(nodes, out _) is [var first, ..])
        {
            // The room on the second node depends on the first.
            steered = With(nodes.Where(n => n.Name != first).Select(n => new AvoidedNode(n.Name, "", RoomLedger.Weight)), Crowded(first));
        }

        if (steered.Destination(nodes, out _).Except(vm.Copies, StringComparer.Ordinal).ToArray() is [_, ..] chosen)
        {
            choices[vm.Id] = (chosen, now);
        }

        return steered;

        DiskGroup With(IEnumerable<AvoidedNode> some, IEnumerable<AvoidedNode> more) =>
            group with { Avoided = [.. group.Avoided, .. some, .. more] };

        IEnumerable<AvoidedNode> Crowded(string? runsOn) => ledger.Crowded(vm, runsOn, id => choices.GetValueOrDefault(id).Nodes ?? [])
            .Where(crowded => !group.Disks.Any(disk => disk.IsOn(crowded.Node)));
    }

    /// <summary>A VM that is down does not wait for spec.failover.replaceAfter, unless that forbids a replacement.</summary>
    private static AvoidedNode[] OfWaitingVm(DiskGroup group, VmDemand vm, RoomLedger ledger, IReadOnlyList<NodeFacts> nodes)
    {
        string[] lost = [.. vm.Copies.Where(node => Find(nodes, node) is not { AgentAnswers: true })];
        string[] left = [.. vm.Copies.Except(lost, StringComparer.Ordinal)];
        bool mayReplace = lost.Length == 0 || group.Disks.All(disk => disk.Spec.Failover.ReplaceAfter.Value > TimeSpan.Zero);
        return mayReplace && left.Select(node => ledger.LackNow(vm, node)).ToArray() is [{ } lack, ..] all && !all.Contains(null)
            ? [.. vm.Copies.Select(node => new AvoidedNode(node, lack, 2 * RoomLedger.Weight))]
            : [];
    }

    private AvoidedNode[] OfRunningVm(VmDemand vm, VmStatus? status, RoomLedger ledger, IReadOnlyList<NodeFacts> nodes, DateTimeOffset now)
    {
        bool hasMoved = moves.TryGetValue(vm.Id, out (AvoidedNode From, DateTimeOffset At) last) && now - last.At < Rest;

        // One node with room is enough, so a VM with three copies moves one only if its best node lacks room.
        string? other = vm.Copies.Where(node => node != vm.Node)
            .OrderBy(node => (!(hasMoved && node == last.From.Node), ledger.LackNow(vm, node) is not null))
            .ThenBy(node => node, StringComparer.Ordinal).FirstOrDefault();
        if (vm.IsDisplaced || other is null || !vm.Copies.Contains(vm.Node, StringComparer.Ordinal)
            || Find(nodes, other) is not { AgentAnswers: true } || vm.HasPodOn(other) || ledger.FreeOn(other) is null)
        {
            return [];
        }

        // A move that has begun continues although the room has returned.
        if (hasMoved && last.From.Node == other && (vm.NextCopies.Count > 0 || now - last.At < Delay))
        {
            moves[vm.Id] = (last.From, vm.NextCopies.Count > 0 ? now : last.At);
            return [last.From];
        }

        bool isDrained = Find(nodes, vm.Node!) is { Schedulable: false };
        bool hasLasted = status?.Conditions.FirstOrDefault(condition => condition.Type == ConditionType.Protected)
            is { Reason: VmStatusReason.NoRoom } unprotected && now - unprotected.LastTransitionTime >= Delay;
        string? lack = isDrained ? ledger.LackNow(vm, other)
            : !hasLasted || hasMoved ? null
            : vm.Secondary is not null ? ledger.LackNow(vm, other, isSecondary: true)
            : ledger.LackAfterLoss(vm, vm.Node!, other);
        if (lack is null)
        {
            return [];
        }

        AvoidedNode from = new(other, lack, RoomLedger.Weight);
        if (vm.NextCopies.Count > 0)
        {
            moves[vm.Id] = (from, now);
        }

        return [from];
    }

    private void Forget(DateTimeOffset now)
    {
        choices.Where(choice => now - choice.Value.At > ChoiceLifetime).ToList().ForEach(choice => choices.Remove(choice.Key));
        waits.Where(wait => now - wait.Value.At > ChoiceLifetime).ToList().ForEach(wait => waits.Remove(wait.Key));
        moves.Where(move => now - move.Value.At > Rest).ToList().ForEach(move => moves.Remove(move.Key));
    }

    private static NodeFacts? Find(IReadOnlyList<NodeFacts> nodes, string name) => nodes.FirstOrDefault(node => node.Name == name);
}
