using Colo.Contracts;

namespace Colo.Control;

// The rules of a live migration. The source decides whether it or the target continues, and the record follows.
public static partial class VmPlanner
{
    /// <summary>A drain waits this long for a migration that cannot begin. The time in which a disk is copied does not count.</summary>
    public static readonly TimeSpan MigrationWait = TimeSpan.FromMinutes(5);

    /// <summary>After this many failures, a drain reboots the VM.</summary>
    private const int MaxMigrationAttempts = 2;

    private const string Cancelled = "it was cancelled";

    /// <summary>True if a drain or an evacuation must wait for the VM. A secondary VM takes over during the eviction.</summary>
    public static bool HoldsNode(VmInput input) =>
        input is { WantsToRun: true, Record: { Primary: not null, ShutdownTime: null } }
        && (input.BlocksDrains || input.Record.Migration is not null
            || (input.Record.Secondary?.Stage != InstanceStage.InSync && LastingObstacle(input.Record) is null
                && !HasGivenUpMigrating(input) && !HasWaitedEnough(input)));

    /// <summary>Why the VM must leave its node, or null.</summary>
    public static string? ReasonToLeave(VmInput input) => input.Record.Primary?.Node switch
    {
        null => null,
        var node when !input.AcceptsVms(node) => $"{node} is cordoned or excluded",
        var node when input.Disks.All(disk => disk.IsProtected) && DiskWithoutCopyOn(input, node) is { } disk =>
            $"the volume {disk.Volume} has left {node}",
        _ => null,
    };

    /// <summary>The VM must leave, and waits for something that may never end.</summary>
    public static bool IsKeptFromMigrating(VmInput input) =>
        input.Record.Migration is null && ReasonToLeave(input) is not null && !input.Disks.Any(disk => disk.IsBeingCopied)
        && (input.Record.Secondary is not null || ObstacleToMigration(input) is not null || AwaitsFreeNode(input));

    /// <summary>Why a migration cannot begin now, or null.</summary>
    internal static VmReason? ObstacleToMigration(VmInput input) =>
        input is not
        {
            Record: { Primary: { } primary, ShutdownTime: null, Failover: null },
            Primary: { Answers: true, State: VmState.Running or VmState.Copying or VmState.Protected },
        }
            ? new(VmStatusReason.NotRunning, "it does not run steadily")
        : LastingObstacle(input.Record) is { } lasting ? lasting
        : PlugBeforeMigration(input) is { } plugging ? plugging
        : input.Primary.Hosted is not { State: HostedState.Present, IsKeeperUpgrading: false }
            ? new(VmStatusReason.NotRunning, "its pod is being deleted or upgraded")
        : input.StalledDisk is { } stalled ? new(VmStatusReason.DiskStalled, $"it waits for the volume {stalled.Volume}")
        : input.Disks.Select(disk => disk.Obstacle).OfType<VmReason>().FirstOrDefault() is { } ofDisk ? ofDisk
        : DestinationOf(input) is not { } node
            ? new(VmStatusReason.NeedsSecondNode, $"no schedulable node besides {primary.Node} has a copy of each disk")
        : input.Disks.FirstOrDefault(disk => disk.Primary != node && !disk.IsProtectedOn(node)) is { } behind
            ? new(VmStatusReason.NeedsSecondNode, $"the volume {behind.Volume} is not in sync on {node}")
        : input.Room.LackNow(node) is { } lack ? new(VmStatusReason.NoRoom, lack)
        : null;

    /// <summary>If all their nodes are drained, the VM joins the primary of its disks. Its own copy can then move to a new node.</summary>
    internal static string? DestinationOf(VmInput input)
    {
        string[] nodes =
            [.. input.Disks[0].Nodes.Where(node => node != input.Record.Primary?.Node && DiskWithoutCopyOn(input, node) is null)];
        return RequestedNode(input) ?? Ranked(input, nodes).FirstOrDefault(input.AcceptsVms)
            ?? nodes.FirstOrDefault(node => ReasonToLeave(input) is not null && input.Disks.All(disk => disk.Primary == node));
    }

    /// <summary>A request stays on the VM after its answer, and must not steer later migrations.</summary>
    private static string? RequestedNode(VmInput input) =>
        input.Request is { Verb: VmRequest.Migrate or VmRequest.Upgrade } request && request.Time != input.Record.LastRequest?.Time
            ? request.Node
            : null;

    /// <summary>The endpoint of the target, as soon as the source may use it.</summary>
    internal static VmEndpoint EndpointOfTarget(VmInput input) =>
        input is { Secondary.Report.Endpoint: { } endpoint, Primary.Report.Qemu.Length: > 0, Record.Migration.Failure: null }
        && VmHardware.DifferenceOfNodes(input) is null
            ? endpoint
            : new();

    /// <summary>A target runs only with the disks. Its report alone must not end a source that answers.</summary>
    internal static bool HasHandedOver(VmInput input, VmInstance target) => SourceReportOn(input, target) switch
    {
        { Migration.HasDecided: true } => true,
        { State: VmState.Running } => false,

        // A keeper of 0.1.0 leaves the decision to the record, and obeys a cancellation even now.
        { State: VmState.Migrated } =>
            input is { Record.Migration.Failure: null, Secondary: { Answers: true, State: VmState.Migrated or VmState.Running } },
        _ => input.Secondary.State == VmState.Running
            && (!input.Primary.Answers || EndOf(input.Record.Primary!, input.Primary, input.Now) is not null),
    };

    /// <summary>Until then, the source may still hand the guest over, and dropping the target would kill it.</summary>
    internal static bool HasSourceGivenUp(VmInput input) =>
        input is { Primary: { Answers: true, Report: { State: VmState.Running } source }, Record.Migration: { Target: { } target } going }
        && (source.SecondaryToken == target.Token || (going.Failure is not null && source.Revision >= input.Record.Revision));

    private static VmReason? LastingObstacle(VmRecord record) => record.Machine switch
    {
        { Cpu: { DependsOnNode: true } cpu } => new(
            VmStatusReason.ProcessorOfNode,
            $"the CPU model {cpu.Model} depends on the node. Stop the VM, and name a model in spec.cpu.model"),
        { Type: not null } => null,
        _ => new(VmStatusReason.KeeperOutdated, "its keeper is too old. That is upgraded once the VM is Protected, or at the next boot"),
    };

    private static bool HasGivenUpMigrating(VmInput input) =>
        !input.BlocksDrains && input.Record.MigrationFailure?.Count >= MaxMigrationAttempts;

    private static bool HasWaitedEnough(VmInput input) =>
        (input.KeptFromMigratingFor >= MigrationWait && IsKeptFromMigrating(input))
        || (input.IsDrainAllowed && ObstacleToMigration(input)?.Name is VmStatusReason.NeedsSecondNode or VmStatusReason.NoRoom);

    /// <summary>The disks cannot leave drained nodes while their copies on the VM's node are the secondaries.</summary>
    private static bool MustReturn(VmInput input, ObservedDisk disk, string node) => disk.IsInSyncOn(node) && disk.IsProtected
        && (input.AcceptsVms(node) || (!input.AcceptsVms(disk.Primary) && DestinationOf(input) is null));

    private static VmPlan? AdvanceMigration(VmInput input)
    {
        VmRecord record = input.Record;
        if (record.Migration is not { } migration)
        {
            return record.MigrationFailure is not null && ReasonToLeave(input) is null
                ? Change(record with { MigrationFailure = null })
                : null;
        }

        if (record.Primary is null)
        {
            return FailMigration(
                input, record.PrimaryFailure is { } end && end.Time >= migration.StartTime ? end.Message : "the VM has stopped");
        }

        if (migration.Target is not { } target)
        {
            return input.Primary is { Answers: true, State: VmState.Running } ? CompleteMigration(input, migration) : null;
        }

        if ((migration.Failure ?? FaultOfMigration(input, target)) is { } fault)
        {
            return HasSourceGivenUp(input) ? FailMigration(input, fault)
                : migration.Failure is null ? Change(record with { Migration = migration with { Failure = fault } })
                : null;
        }

        return target.Stage == InstanceStage.Launching && input.Secondary.Answers
            ? Change(record with { Migration = migration with { Target = target with { Stage = InstanceStage.Started } } })
            : null;
    }

    /// <summary>Comes before all rules that drop an instance, because the guest may already run on the target.</summary>
    private static VmPlan? FollowHandOver(VmInput input)
    {
        if (input.Record is not { Primary: { } primary, Migration: { Target: { } target } migration } record)
        {
            return null;
        }

        if (!HasHandedOver(input, target))
        {
            // A new operator has not called the keeper yet.
            return input.Secondary is { Report: null, SilentFor.Ticks: 0, Hosted: not null }
                && EndOf(primary, input.Primary, input.Now) is not null
                    ? NotProtected(VmStatusReason.Migrating, $"the target on {target.Node} has not reported yet")
                    : null;
        }

        MigrationReport? copy = SourceReportOn(input, target)?.Migration;
        return Change(record with
        {
            Term = record.Term + 1,
            Primary = target with { Stage = InstanceStage.Started },
            Machine = record.Machine! with { Image = migration.Image },
            MigrationFailure = null,

            // The new instance is young, but its guest is no crashing one.
            PrimaryFailure = record.PrimaryFailure is { } old ? old with { Count = 0 } : null,
            Migration = migration with
            {
                Target = null,
                Failure = null,
                BytesPerSecond = copy?.BytesPerSecond,
                Pause = WithinMigration(input, copy?.LastPass?.ToTimeSpan()),
            },
        });
    }

    private static string? FaultOfMigration(VmInput input, VmInstance target)
    {
        (ObservedInstance seen, VmReport? source, string node) = (input.Secondary, SourceReportOn(input, target), target.Node);
        TimeSpan patience = input.Spec.Protection.HeartbeatTimeout;
        return input.Record is not { ShutdownTime: null, Failover: null } ? "the guest shuts down"
            : EndOf(target, seen, input.Now) is { } end && source?.Migration?.Fault is null or "" ? $"the target on {node} has ended: {end}"
            : source?.Migration?.Fault is [_, ..] fault ? fault
            : source?.State == VmState.Running ? "the source has ended the copy"
            : seen.Hosted?.State == HostedState.Terminating ? $"the pod of the target on {node} is being deleted"
            : (target.Stage == InstanceStage.Launching ? seen.AgentSilentFor : seen.SilentFor) >= patience
                ? $"the target on {node} does not answer"
            : DiskWithoutCopyOn(input, node) is { } disk ? $"the volume {disk.Volume} has left {node}"
            : input.Now - target.CreationTime > LaunchTimeout + input.Spec.CopyTimeout ? "a QEMU does not answer its keeper"
            : VmHardware.DifferenceOfNodes(input);
    }

    private static VmReport? SourceReportOn(VmInput input, VmInstance target) =>
        input.Primary.Report is { } report && report.SecondaryToken == target.Token ? report : null;

    private static VmPlan CompleteMigration(VmInput input, VmMigration migration)
    {
        VmMigration done = migration with
        {
            Duration = WithinMigration(input, TimeSpan.MaxValue),
            Pause = WithinMigration(input, migration.Pause?.Value + input.Primary.Report!.Migration?.Waiting?.ToTimeSpan()),
        };
        return Change(
            input.Record with { Migration = null, LastMigration = done },
            new(VmEventReason.MigrationCompleted, $"The VM has {done.DescribeResult()}"));
    }

    private static VmPlan FailMigration(VmInput input, string fault) => Change(
        EndMigration(input, fault) with
        {
            MigrationFailure = ReasonToLeave(input) is null ? null : Failure(input, fault, input.Record.MigrationFailure?.Count ?? 0),
        },
        fault == Cancelled ? null : new(
            VmEventReason.MigrationFailed, $"The migration to {input.Record.Migration!.Node} has failed: {fault}", IsWarning: true));

    private static VmRecord EndMigration(VmInput input, string failure) => input.Record.Migration is not { } migration
        ? input.Record
        : input.Record with
        {
            Migration = null,
            LastMigration = migration with
            {
                Target = null,
                Pause = null,
                Duration = WithinMigration(input, TimeSpan.MaxValue),
                Failure = failure,
            },
        };

    /// <summary>A keeper may report any time, and the clock of another operator may differ.</summary>
    private static Duration WithinMigration(VmInput input, TimeSpan? time) => new(TimeSpan.FromMilliseconds(
        (long)Math.Max(0, Math.Min(time?.TotalMilliseconds ?? 0, (input.Now - input.Record.Migration!.StartTime).TotalMilliseconds))));

    private static VmPlan? LeaveNode(VmInput input) =>
        input.Record is { Migration: null, Secondary: null } record && ReasonToLeave(input) is { } reason
        && ObstacleToMigration(input) is null && !HasGivenUpMigrating(input) && !AwaitsFreeNode(input)
        && !(record.MigrationFailure is { } failure && BacksOff(failure, input.Now)) && input.TryReserveMigration()
            ? BeginMigration(input, reason, record.Machine!.Image)
            : null;

    private static VmPlan BeginMigration(VmInput input, string reason, string image)
    {
        VmInstance target = NewInstance(input, DestinationOf(input)!);
        return Change(
            input.Record with
            {
                LastToken = target.Token,
                Secondary = null,
                Migration = new() { Node = target.Node, Reason = reason, StartTime = input.Now, Image = image, Target = target },
            },
            new(VmEventReason.MigrationStarted, $"The VM migrates to {target.Node}, because {reason}"));
    }

    private static string? RefusalOfMigrationRequest(VmInput input, string verb) => (verb, input.Record.Migration) switch
    {
        (VmRequest.CancelMigration, null) => "no migration is in progress",
        (VmRequest.CancelMigration, { Target: null }) => "the target has taken over already",
        (VmRequest.CancelMigration, _) => ReasonToLeave(input) is { } reason ? $"the migration would begin again, because {reason}" : null,
        (_, { } running) => $"the VM is migrating to {running.Node} already",
        _ when RequestedNode(input) is { } node && RefusalOfNode(input, node) is { } refusal => refusal,
        _ when ObstacleToMigration(input) is { } obstacle => obstacle.Message,
        _ when AwaitsFreeNode(input) && input.Disks.Any(disk => disk.IsBeingCopied) =>
            "its disks are moving to a node without a VM of its group. Try again when they have",
        _ => input.TryReserveMigration() ? null : "other VMs of this namespace are leaving the node. Try again when they have",
    };

    private static string? RefusalOfNode(VmInput input, string node) =>
        node == input.Record.Primary?.Node ? $"the VM runs on {node} already"
        : DiskWithoutCopyOn(input, node) is { } disk ? $"the volume {disk.Volume} has no copy on {node}"
        : input.AcceptsVms(node) ? null
        : $"{node} is cordoned or excluded";

    private static VmPlan AcceptMigrationRequest(VmInput input, RequestStatus answer)
    {
        VmPlan plan = answer.Verb switch
        {
            VmRequest.Migrate => BeginMigration(input, "that was requested", input.Record.Machine!.Image),
            VmRequest.Upgrade => BeginMigration(input, "the current QEMU was requested", input.Image),
            _ => Change(
                input.Record with { Migration = input.Record.Migration! with { Failure = input.Record.Migration.Failure ?? Cancelled } },
                new(VmEventReason.RequestAccepted, $"The migration to {input.Record.Migration.Node} is being cancelled")),
        };
        answer = answer with { Outcome = RequestOutcome.Accepted, Message = plan.Event!.Message };
        return plan with { Next = plan.Next! with { LastRequest = answer } };
    }
}
