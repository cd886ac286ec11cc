using Colo.Contracts;

namespace Colo.Control;

// Applies AntiAffinity to one VM. It never delays a failover, and never reboots a guest.
public static partial class VmPlanner
{
    /// <summary>A first boot or a drain waits this long for a copy on a free node. The time of the copy does not count.</summary>
    public static readonly TimeSpan FreeNodeWait = TimeSpan.FromMinutes(2);

    /// <summary>A guest that has just booted or moved stays this long.</summary>
    public static readonly TimeSpan SettlingTime = TimeSpan.FromMinutes(1);

    /// <summary>For this time after a failure, the disks alone choose a VM's node. Attempts to part are as far apart.</summary>
    public static readonly TimeSpan RecoveryTime = TimeSpan.FromMinutes(10);

    /// <summary>A migration that fails may have throttled the guest, so the pause is at least this multiple of its duration.</summary>
    private const int PausesPerFailedMigration = 10;

    public static GroupMember MemberOf(string name, VmRecord record) =>
        new(name, record.Primary?.Node) { Target = record.Migration?.Node ?? record.Failover?.Node, ArrivedAt = ArrivalOf(record) };

    /// <summary>The VM as the other members of its group should see it after this plan.</summary>
    public static GroupMember MemberOf(VmInput input, VmPlan? plan = null) => MemberOf(input.Group!.Vm, input.Record) with
    {
        Other = input.Record.Primary is { } primary ? OtherNode(input, primary.Node) : null,
        CanMove = HindranceToParting(input) is null,
        WaitsSince = plan?.Reason.Name == VmStatusReason.NeedsFreeNode && !input.Disks.Any(disk => disk.IsBeingCopied)
            ? input.Group.WaitsSince ?? input.Now
            : null,
    };

    /// <summary>The condition Apart.</summary>
    public static (bool Holds, VmReason Reason) ApartnessOf(VmInput input)
    {
        (ObservedGroup group, GroupMember own) = (input.Group!, MemberOf(input));
        string[] near = [.. group.Mates.Where(mate => mate.Node is not null && mate.Node == own.Node).Select(mate => mate.Name)];
        if (near.Length == 0)
        {
            return (true, new(VmStatusReason.Apart, $"It shares no node with another VM of the group {group.Name}"));
        }

        GroupMember[] all = [own, .. group.Mates];
        (string reason, string why) =
            (all.FirstOrDefault(member => member.Target is not null) ?? AntiAffinity.NextToMove(all)) is { } mover
                ? (VmStatusReason.Parting, $"{mover.Name} moves to {mover.Target ?? mover.Other}")
            : !group.HasFreeNode ? (VmStatusReason.NeedsFreeNode, "Each working, schedulable node runs one of them")
            : group.CountOn(own.Other) > 0 || !group.Nodes.Contains(own.Other, StringComparer.Ordinal)
                ? (VmStatusReason.NeedsFreeNode, "No free node has a copy of its disks yet. They move to one that fits their placement")
            : (VmStatusReason.CannotPart, $"It cannot move to {own.Other}: {HindranceToParting(input)}");
        string others = near.Min(StringComparer.Ordinal) + (near.Length > 1 ? $" and {near.Length - 1} more" : "");
        return (false, new(reason, $"It shares {own.Node} with {others} of the group {group.Name}. {why}"));
    }

    /// <summary>
    /// A migration now would join another VM of the group, although a node is free. The volumes know whether a copy can move there.
    /// If none can, they switch over in a drain, and the VM follows them.
    /// </summary>
    internal static bool AwaitsFreeNode(VmInput input) =>
        input is { Group.HasFreeNode: true, IsDrainAllowed: false } && input.KeptFromMigratingFor < FreeNodeWait
        && DestinationOf(input) is { } node && input.Group.CountOn(node) > 0 && input.Disks.All(disk => disk.Primary != node);

    /// <summary>Redirects a boot to the other node of the disks. Their primaries follow the VM.</summary>
    private static VmPlan? BootApart(VmInput input, VmPlan? boot)
    {
        if (input.Group is not { } group || boot?.Next is not { Primary: { } primary, Failover: null } next
            || input.Now - input.Record.PrimaryFailure?.Time < RecoveryTime)
        {
            return boot;
        }

        string other = OtherNode(input, primary.Node);
        bool isOtherBetter = group.CountOn(other) < group.CountOn(primary.Node) && group.Nodes.Contains(other, StringComparer.Ordinal)
            && IsProtectedOn(input, other) && input.Room.LackNow(other) is null;
        string node = isOtherBetter ? other : primary.Node;

        // A VM that has run before may be missed, so only the first boot waits.
        if (input.Record.Term == 0 && group.CountOn(node) > 0 && group.HasFreeNode && !(input.Now - group.WaitsSince >= FreeNodeWait))
        {
            return new(
                VmPhase.Pending,
                new(VmStatusReason.NeedsFreeNode, $"Not running: it waits for a copy of its disks on a node without a VM of {group.Name}"));
        }

        return group.TryClaim(new(group.Vm, node) { ArrivedAt = input.Now })
            ? boot with
            {
                Next = next with { Primary = primary with { Node = node } },
                Event = isOtherBetter ? new(VmEventReason.Booting, $"The VM boots on {node}, apart from its group") : boot.Event,
            }
            : new(VmPhase.Pending, new(VmStatusReason.Parting, $"Not running: another VM of {group.Name} chooses its node first"));
    }

    private static VmPlan? Part(VmInput input)
    {
        if (input.Group is not { } group || MemberOf(input) is not { CanMove: true, Other: { } other } own
            || AntiAffinity.NextToMove([own, .. group.Mates]) != own
            || (input.Record.Secondary is null && !input.TryReserveMigration()) || !group.TryClaim(own with { Target = other }))
        {
            return null;
        }

        string reason = $"it shares {own.Node} with another VM of the group {group.Name}";
        return input.Record.Secondary is null
            ? BeginMigration(input, reason, input.Record.Machine!.Image)
            : Change(input.Record with { Failover = NewFailover(input, other, reason) });
    }

    /// <summary>Why the VM cannot move to its other node now, or null.</summary>
    private static string? HindranceToParting(VmInput input)
    {
        if (input is not { WantsToRun: true, Record: { Primary: { } primary, Migration: null, Failover: null, ShutdownTime: null } record })
        {
            return "it does not run steadily";
        }

        string other = OtherNode(input, primary.Node);
        bool isInLockstep = record.Secondary is { Stage: InstanceStage.InSync } secondary && secondary.Node == other
            && input is { Primary: { Answers: true, State: VmState.Protected }, Secondary: { Answers: true, State: VmState.Following } };
        return ReasonToLeave(input) is { } reason ? reason
            : !input.AcceptsVms(other) ? $"{other} is cordoned or excluded"
            : input.Disks.FirstOrDefault(disk => !disk.IsProtected || disk.IsBeingCopied) is { } disk
                ? $"the volume {disk.Volume} is not in sync, or is moving"
            : record.Secondary is not null && !isInLockstep ? "its secondary VM is not in lockstep"
            : record.Secondary is null && ObstacleToMigration(input) is { } obstacle ? obstacle.Message
            : record.LastMigration is { Failure: { } failure } last && IsBefore(last.StartTime, PauseAfter(last))
                ? $"its last migration has failed: {failure}. The next attempt is at {last.StartTime + PauseAfter(last):u}"

            // A takeover that fails costs the secondary VM, so this also limits the attempts.
            : record.Secondary is { } young && IsBefore(young.CreationTime, RecoveryTime)
                ? $"its secondary VM is new. It takes over at {young.CreationTime + RecoveryTime:u}"
            : IsBefore(ArrivalOf(record), SettlingTime) ? "it has arrived less than a minute ago"
            : null;

        bool IsBefore(DateTimeOffset start, TimeSpan pause) => input.Now < start + pause && !StoredTime.IsAhead(start, input.Now);
    }

    private static TimeSpan PauseAfter(VmMigration failed) => RecoveryTime + (PausesPerFailedMigration * failed.Duration?.Value ?? default);

    /// <summary>An instance that has taken over or received a migration is older than its guest's stay on the node.</summary>
    private static DateTimeOffset ArrivalOf(VmRecord record) => new[]
    {
        record.Primary?.CreationTime,
        record.LastFailover?.StartTime,
        record.LastMigration is { Failure: null } last ? last.StartTime + last.Duration?.Value : null,
    }.Max() ?? default;
}
