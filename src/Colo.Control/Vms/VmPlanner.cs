using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Decides where a VM runs. It is a pure function, so the control plane may crash at any time. The volumes decide on nodes and failovers,
/// and the VM follows its disks. README.md has the rules.
/// </summary>
public static partial class VmPlanner
{
    /// <summary>A pod may have to pull its image.</summary>
    public static readonly TimeSpan LaunchTimeout = TimeSpan.FromMinutes(5);

    /// <summary>A keeper may restart under its VM. The kubelet waits 10 s before it restarts a container a second time.</summary>
    public static readonly TimeSpan KeeperTimeout = TimeSpan.FromMinutes(1);

    /// <summary>A switchover takes a second. An agent waits as long for a secondary VM before it promotes the disk without it.</summary>
    public static readonly TimeSpan MoveTimeout = TimeSpan.FromSeconds(30);

    /// <summary>A node that can reach a new primary connects to it within seconds. This leaves time for a slow API server.</summary>
    public static readonly TimeSpan CutOffTimeout = TimeSpan.FromSeconds(30);

    /// <summary>A primary that ends sooner counts as crashing, so its next boot waits.</summary>
    private static readonly TimeSpan StableAfter = TimeSpan.FromMinutes(1);

    /// <summary>Each attempt to protect a VM holds its packets for a moment, so attempts that fail become rare.</summary>
    private static readonly Backoff Pauses = new(TimeSpan.FromSeconds(1), TimeSpan.FromMinutes(5));

    public static VmPlan Plan(VmInput input) => NoteEndOfGuest(
        input,
        KeepSecondaryThatMayBeNewer(input)
        ?? FollowHandOver(input)
        ?? RepairRestoredRecord(input)
        ?? NoteProgress(input)
        ?? TakeOver(input)
        ?? FollowPower(input)
        ?? DropSecondary(input)
        ?? DropPrimary(input)
        ?? AdvanceMigration(input)
        ?? AdvancePlug(input)
        ?? AnswerRequest(input)
        ?? StopWithSite(input)
        ?? Stop(input)
        ?? MoveDisks(input)
        ?? AwaitEarlierVms(input)
        ?? BootApart(input, Boot(input))
        ?? LeaveNode(input)
        ?? Part(input)
        ?? WaitForPrimary(input)
        ?? BeginPlug(input)
        ?? Protect(input));

    /// <summary>The goal of the primary. It continues alone only after the record has lost its secondary or its target.</summary>
    public static VmGoal PrimaryGoal(VmInput input) => input.Record switch
    {
        { Migration.Target: not null } => VmGoal.Migrate,
        { Secondary.Stage: InstanceStage.InSync } => VmGoal.Protect,
        { Secondary: { } secondary } when input.Primary.Report?.SecondaryToken == secondary.Token => VmGoal.Protect,
        { Secondary: not null } when input.Secondary.Report is { State: VmState.Listening }
            && input.Primary.Report is { Qemu.Length: > 0 } && VmHardware.DifferenceOfNodes(input) is null => VmGoal.Protect,

        // The lockstep may have begun, and the reports may not show it yet.
        { Secondary: not null } => VmGoal.Unspecified,
        { ShutdownTime: not null } => VmGoal.ShutDown,
        { Primary: not null } when AwaitEarlierVms(input) is not null => VmGoal.Unspecified,

        // The keeper must leave the networks itself, because a node without the API server does not stop a deleted pod.
        _ when input.CutOffFor >= CutOffTimeout && IsCutOffFromDisks(input) => VmGoal.GiveUp,
        _ => VmGoal.Run,
    };

    /// <summary>The VM waits for a disk whose current primary it has not reached, and it could boot on another node.</summary>
    public static bool IsCutOffFromDisks(VmInput input) =>
        input.Record.Primary is { } primary
        && input.Disks.Any(disk => input.Primary.StallOf(disk)?.LinkedTerm < disk.Term)
        && input.Disks.All(disk => disk.Primary != primary.Node) && CouldBootAgain(input);

    /// <summary>
    /// The record may be a restored one, whose secondary has taken over since. Dropping it would kill the current VM, and connect the
    /// former one to the network. A keeper's report alone must not make it the primary, so the VM waits until the volumes name its node.
    /// </summary>
    private static VmPlan? KeepSecondaryThatMayBeNewer(VmInput input)
    {
        if (input.Record.Secondary is not { Stage: not InstanceStage.Launching } secondary || !input.WantsSecondary)
        {
            return null;
        }

        // A new operator has not called the keeper yet.
        if (input.Secondary is { Report: null, SilentFor.Ticks: 0, Hosted: not null })
        {
            return NotProtected(VmStatusReason.SecondarySilent, $"the secondary VM on {secondary.Node} has not reported yet");
        }

        bool hasTakenOver = input.Secondary.Answers && input.Secondary.Report!.Revision > input.Record.Revision
            && input.Secondary.State is VmState.Separating or VmState.Running or VmState.Copying or VmState.Protected;
        return !hasTakenOver ? null
            : input.Disks.All(disk => disk.Primary == secondary.Node) ? TakeOver(input)
            : NotProtected(
                VmEventReason.RecordRestored,
                $"the record is an old copy, and the VM on {secondary.Node} reports that it has taken over. "
                + "Follow the status of its volumes. To discard that VM instead, set spec.protection.suspended");
    }

    /// <summary>A keeper ignores the orders of an older record. Its secondary may be another one than that record names.</summary>
    private static VmPlan? RepairRestoredRecord(VmInput input) =>
        input is { Primary: { Answers: true, Report.Revision: var seen }, Record: var record }
        && seen > record.Revision && seen <= record.Revision + ReportTrust.MaxRevisionsAhead
            ? Change(
                EndMigration(input, "the record was restored") with { Revision = seen, Secondary = null, Failover = null },
                new(VmEventReason.RecordRestored, "An old copy of the VM's record was restored. The VM continues", IsWarning: true))
            : null;

    private static VmPlan? NoteProgress(VmInput input)
    {
        VmRecord record = input.Record;
        return record switch
        {
            { Primary.Stage: InstanceStage.Launching } when input.Primary.Answers =>
                Change(record with { Primary = record.Primary with { Stage = InstanceStage.Started } }),
            { Secondary.Stage: InstanceStage.Launching } when input.Secondary.Answers =>
                Change(record with { Secondary = record.Secondary with { Stage = InstanceStage.Started } }),
            { Secondary: { Stage: InstanceStage.Started } secondary } when input.Secondary.State == VmState.Following
                && input.Primary.State == VmState.Protected && input.Primary.Report!.SecondaryToken == secondary.Token =>
                Change(
                    record with { Secondary = secondary with { Stage = InstanceStage.InSync }, SecondaryFailure = null },
                    new(VmEventReason.Protected, $"The secondary VM on {secondary.Node} is in lockstep")),
            { Failover: { } failover, Primary: { } primary, ShutdownTime: null }
                when primary.Node == failover.Node && input.Primary.State == VmState.Running =>
                Change(
                    record with { Failover = null, LastFailover = failover with { Duration = new(input.Now - failover.StartTime) } },
                    new(VmEventReason.FailoverCompleted, $"The VM {(failover.Reboots ? "has booted" : "continues")} on {primary.Node}")),
            { Primary: not null, Machine: { } machine } when VmHardware.ReportedType(input) is { } type
                && (machine.Type is null || (machine.Type == type && record.MachineType != type)) =>
                Change(record with { Machine = machine with { Type = type }, MachineType = type }),
            { Primary: not null, Machine: { } machine }
                when machine.OwnDisks.Zip(input.Disks).Any(pair => pair.Second.Term > pair.First.Term) && RolledBack(input) is null =>
                Change(record with
                {
                    Machine = machine.WithDisks(input.Disks, (disk, seen) => disk with { Term = Math.Max(disk.Term, seen.Term) }),
                }),
            _ => null,
        };
    }

    /// <summary>
    /// The records of all disks must name the secondary's node first. Their promotions wait for the VM's decision. If one disk cannot move,
    /// the secondary is dropped, and every disk keeps its latest write.
    /// </summary>
    private static VmPlan? TakeOver(VmInput input)
    {
        if (input.Record is not { Secondary: { Stage: InstanceStage.InSync } secondary } record
            || !input.Disks.All(disk => HasMovedTo(input, disk, secondary.Node))
            || !input.Secondary.Answers || EndOf(secondary, input.Secondary, input.Now) is not null || RolledBack(input) is not null)
        {
            return null;
        }

        VmFailover failover = record.Failover ?? NewFailover(input, secondary.Node, $"its disks have moved to {secondary.Node}");
        return Change(
            record with
            {
                Term = record.Term + 1,
                Primary = secondary with { Stage = InstanceStage.Started },
                Secondary = null,
                Failover = failover,
            },
            new(VmEventReason.TakingOver, $"The secondary VM on {secondary.Node} takes over, because {failover.Reason}", IsWarning: true));
    }

    private static VmPlan? DropSecondary(VmInput input)
    {
        if (input.Record is not { Secondary: { } secondary } record)
        {
            return null;
        }

        VmRecord next = record with { Secondary = null, Failover = record.Primary is null ? Rebooting(record.Failover) : null };
        if (!input.WantsSecondary && record.Primary is not null)
        {
            return Change(next, new(VmEventReason.ProtectionEnded, $"The secondary VM on {secondary.Node} is removed"));
        }

        return FaultOfSecondary(input, secondary) is { } fault
            ? Change(
                next with { SecondaryFailure = Failure(input, fault, record.SecondaryFailure?.Count ?? 0) },
                new(VmEventReason.ProtectionLost, $"Not protected: {fault}", IsWarning: true))
            : null;
    }

    private static string? FaultOfSecondary(VmInput input, VmInstance secondary)
    {
        (ObservedInstance seen, ObservedInstance primary, string node) = (input.Secondary, input.Primary, secondary.Node);
        if (EndOf(secondary, seen, input.Now) is { } end)
        {
            return $"the secondary VM on {node} has ended: {end}";
        }

        if ((RolledBack(input) ?? input.Disks.FirstOrDefault(d => d.Primary != node && !d.IsInSyncOn(node))) is { } disk)
        {
            return $"the volume {disk.Volume} is not in sync on {node}";
        }

        if (input.Record is { Primary: not null, Failover: null } && primary.Answers && ThirdCopyOf(input) is { } third)
        {
            return third;
        }

        if (secondary.Stage != InstanceStage.InSync && (input.Record.Primary is null || input.Disks.Any(d => d.Primary == node)))
        {
            return $"a failover began before the secondary VM on {node} was ready";
        }

        if (input.Record.Failover is { } failover)
        {
            // The primary's reports do not count now, because its disks are being taken away. Without a primary, the VM could not boot
            // either while a volume still waits for its node.
            bool hasAlternative = input.Record.Primary is not null || input.Disks.All(d => d.Primary == node || d.IsProtected);
            return hasAlternative && IsOverdue(input, failover) ? $"the failover to {node} has not completed" : null;
        }

        // If the primary is silent too, its node may be dead, and the secondary is needed.
        return !primary.Answers ? null
            : seen.Hosted?.State == HostedState.Terminating ? $"the pod of the secondary VM on {node} is being deleted"
            : (secondary.Stage == InstanceStage.Launching ? seen.AgentSilentFor : seen.SilentFor) >= input.Spec.Protection.HeartbeatTimeout
                ? $"the secondary VM on {node} does not answer"
            : primary.State == VmState.Isolated && primary.Report!.SecondaryToken == secondary.Token
                && !input.Disks.Any(d => d.Primary == node) && primary.Hosted?.State != HostedState.Terminating
                ? $"the primary VM cannot reach the secondary VM on {node}: {primary.Report.Message}"

            // No eviction starts a takeover then, and the secondary VM would keep the disks from moving to a third node.
            : input.BlocksDrains && !input.AcceptsVms(node) && !input.AcceptsVms(input.Record.Primary!.Node)
                ? "both nodes are cordoned or excluded, so the VM waits to migrate"
            : VmHardware.DifferenceOfNodes(input);
    }

    private static VmPlan? DropPrimary(VmInput input)
    {
        if (input.Record is not { Primary: { } primary } record)
        {
            return null;
        }

        VmRecord next = record with { Primary = null, ShutdownTime = null };
        string? end = EndOf(primary, input.Primary, input.Now)
            ?? (RolledBack(input) is { } disk ? $"a forced failover has discarded writes of the volume {disk.Volume}" : null);
        if (record.ShutdownTime is { } since && (end is not null || input.Now - since > input.Spec.ShutdownTimeout))
        {
            return EndShutdown(input, end);
        }

        // The volumes decide whether their node is dead. They wait longer for an agent that restarts, and may be set to Manual.
        // If they had left the node before it fell silent, the VM waits as long as they would for a restart.
        bool isNodeLost = input.Primary.AgentSilentFor >= input.Spec.Protection.HeartbeatTimeout
            && (!input.WantsToRun || !input.Disks.Any(disk => disk.Primary == primary.Node))
            && (!(input.Primary.HadRemoteDisks || record.Migration is { Target: null })
                || input.Primary.AgentSilentFor >= Failover.RestartTimeout);
        if (end is null && !isNodeLost)
        {
            return null;
        }

        string reason = end is null ? $"{primary.Node} does not answer" : $"the VM on {primary.Node} has ended: {end}";
        bool isCrashing = end is not null && (input.Now - primary.CreationTime < StableAfter || primary.Stage == InstanceStage.Launching);
        int earlierFailures = isCrashing ? record.PrimaryFailure?.Count ?? 0 : 0;
        string other = OtherNode(input, primary.Node);
        VmFailover? failover =
            record.Secondary is { Stage: InstanceStage.InSync } secondary && input.Primary.State != VmState.PoweredOff
                ? record.Failover ?? NewFailover(input, secondary.Node, reason)
            : end is null ? NewFailover(input, input.Disks[0].Primary, reason) with { Reboots = true }

            // The cause may be the node, for example its memory or its processor.
            : earlierFailures > 0 && input.AcceptsVms(other) && IsProtectedOn(input, other)
                ? NewFailover(input, other, reason) with { Reboots = true }
            : Rebooting(record.Failover);
        return Change(
            next with
            {
                Failover = failover,
                Secondary = failover is { Reboots: false } ? record.Secondary : null,
                LastStop = failover is { Reboots: false } ? record.LastStop : NewStop(input, isForced: true, reason),

                // The guest survives a takeover, so that does not lengthen the pause before a later boot.
                PrimaryFailure = Failure(input, reason, failover is { Reboots: false } ? earlierFailures - 1 : earlierFailures),
            },
            new(VmEventReason.PrimaryLost, Sentence(reason), IsWarning: true));
    }

    private static VmPlan? AnswerRequest(VmInput input)
    {
        VmRecord record = input.Record;
        if (input.Request is not { } request || request.Time == record.LastRequest?.Time)
        {
            return null;
        }

        VmPlan state = Plan(input with { Request = null });
        if (state.Next is not null)
        {
            return state;
        }

        string? refusal =
            !request.ConcernsMigration && request.Verb is not (VmRequest.Failover or VmRequest.TestFailover or VmRequest.Restart)
                ? $"the verb must be {VmRequest.Failover}, {VmRequest.TestFailover}, {VmRequest.Restart}, {VmRequest.Migrate}, "
                    + $"{VmRequest.Start}, {VmRequest.Upgrade} or {VmRequest.CancelMigration}"
            : request.Node is not null && RequestedNode(input) is null ? "only a migration can name a node"
            : input.Now - request.Time > VolumeIntent.RequestLifetime ? "the request has expired"
            : request.ConcernsMigration ? RefusalOfMigrationRequest(input, request.Verb)
            : request.Verb == VmRequest.Restart && ObstacleToRestart(input) is { } cause ? $"it could not boot again: {cause.Message}"
            : (state.Phase, request.Verb) is (VmPhase.Protected, _) or (VmPhase.NotProtected, VmRequest.Restart) ? null
            : state.Reason.Message;
        RequestStatus answer = new() { Verb = request.Verb, Time = request.Time };
        if (refusal is not null)
        {
            return Change(
                record with { LastRequest = answer with { Outcome = RequestOutcome.Refused, Message = refusal } },
                new(VmEventReason.RequestRefused, $"The {request.Verb} was refused: {refusal}", IsWarning: true));
        }

        if (request.ConcernsMigration)
        {
            return AcceptMigrationRequest(input, answer);
        }

        if (request.Verb == VmRequest.Restart)
        {
            answer = answer with { Outcome = RequestOutcome.Accepted, Message = "The guest shuts down, and boots again" };
            return Change(
                record with { LastRequest = answer, ShutdownTime = input.Now, KeepsMachine = false, Secondary = null },
                new(VmEventReason.RequestAccepted, answer.Message));
        }

        string node = record.Secondary?.Node ?? OtherNode(input, record.Primary!.Node);
        return Change(
            record with
            {
                LastRequest = answer with { Outcome = RequestOutcome.Accepted, Message = $"The VM moves to {node}" },
                Failover = NewFailover(input, node, $"a {request.Verb} was requested") with { Reboots = record.Secondary is null },
                Primary = request.Verb == VmRequest.TestFailover ? null : record.Primary,
                ShutdownTime = request.Verb == VmRequest.Failover && record.Secondary is null ? input.Now : null,
            },
            new(VmEventReason.RequestAccepted, $"The VM moves to {node}, because a {request.Verb} was requested"));
    }

    private static VmPlan? Stop(VmInput input)
    {
        VmRecord record = input.Record;
        if (record.Primary is not { } primary)
        {
            return input.WantsToRun ? null
                : record is { Secondary: null, Failover: null, KeepsMachine: null } ? new(VmPhase.Stopped, WhyStopped(input))
                : Change(record with { Secondary = null, Failover = null, KeepsMachine = null });
        }

        if (record.ShutdownTime is not null)
        {
            return new(VmPhase.Stopping, new(VmStatusReason.ShuttingDown, $"The guest on {primary.Node} is shutting down"));
        }

        bool isEvicted = IsEvicted(input, primary) && record.Secondary?.Stage != InstanceStage.InSync;

        // The agent of a node without a replica does not offer the disk again after its link breaks.
        bool followsDisks = input.Primary.Answers && !HoldsNode(input)
            && input.Disks.All(disk => disk.IsProtected) && DiskWithoutCopyOn(input, primary.Node) is not null && CouldBootAgain(input);
        return input.WantsToRun && !isEvicted && !followsDisks ? null
            : primary.Stage == InstanceStage.Launching ? Change(record with { Primary = null, Secondary = null })
            : Change(
                record with { ShutdownTime = input.Now, Secondary = null, KeepsMachine = input.WantsToRun ? record.KeepsMachine : false },
                new(VmEventReason.ShuttingDown, "The guest is requested to shut down"));
    }

    /// <summary>The first half of a failover that no volume has begun by itself.</summary>
    private static VmPlan? MoveDisks(VmInput input)
    {
        VmRecord record = input.Record;
        if (record is { Failover: null, Primary: { } primary, Secondary: { Stage: InstanceStage.InSync } secondary })
        {
            string? reason =
                input.Disks.FirstOrDefault(disk => HasMovedTo(input, disk, secondary.Node)) is { } moved
                    ? $"the volume {moved.Volume} has moved to {secondary.Node}"
                : IsEvicted(input, primary) ? $"its pod on {primary.Node} is being deleted"
                : !input.AcceptsVms(primary.Node) && input.AcceptsVms(secondary.Node) ? $"{primary.Node} is cordoned or excluded"
                : null;
            return reason is null ? null : Change(record with { Failover = NewFailover(input, secondary.Node, reason) });
        }

        return record.Failover is { } failover && record.Primary?.Node != failover.Node && !IsOverdue(input, failover)
            && input.Disks.Where(disk => disk.IsInSyncOn(failover.Node)).ToList() is [_, ..] disks
            ? FailingOver(failover) with { Switchovers = disks, SwitchoverNode = failover.Node }
            : record is { Primary: null, Secondary: not null, Failover: { } waiting } ? FailingOver(waiting)
            : null;
    }

    /// <summary>The disks do not move while no control plane requests that, so a new or resumed one gets the full time.</summary>
    private static bool IsOverdue(VmInput input, VmFailover failover) =>
        input.Now - failover.StartTime > MoveTimeout && input.ReconciledFor > MoveTimeout;

    private static VmPlan? WaitForPrimary(VmInput input)
    {
        (VmRecord record, ObservedInstance seen) = (input.Record, input.Primary);
        string node = record.Primary!.Node;
        return record.Failover is { } failover ? FailingOver(failover)
            : record.Primary.Stage == InstanceStage.Launching || (seen.Answers && seen.State is VmState.Idle or VmState.Starting)
                ? new(VmPhase.Starting, new(VmStatusReason.Starting, seen.AgentSilentFor > TimeSpan.Zero
                    ? $"The VM cannot start, because {node} does not answer. It waits for that node, or for a failover of its disks"
                    : $"Starting on {node}{Detail(seen.Hosted?.Message)}"))
            : !seen.Answers ? NotProtected(VmStatusReason.PrimarySilent, $"the keeper of the VM on {node} does not answer")
            : input.StalledDisk is { } disk
                ? NotProtected(
                    VmStatusReason.DiskStalled, $"the VM on {node} waits for the volume {disk.Volume}, whose primary is on {disk.Primary}")
            : null;
    }

    private static VmPlan Protect(VmInput input)
    {
        VmRecord record = input.Record;
        string node = record.Primary!.Node;
        if (record.Secondary is { } secondary)
        {
            return secondary.Stage != InstanceStage.InSync
                    ? NotProtected(
                        VmStatusReason.StartingSecondary,
                        $"the secondary VM starts on {secondary.Node}{Detail(input.Secondary.Hosted?.Message)}")
                : input.Secondary is not { Answers: true, State: VmState.Following } || input.Primary.State != VmState.Protected
                    ? NotProtected(VmStatusReason.SecondarySilent, $"the secondary VM on {secondary.Node} is not in lockstep")
                : Protected(input, $"runs on {node}, in lockstep with {secondary.Node}");
        }

        if (record.Migration is not null)
        {
            return input.WantsSecondary
                ? NotProtected(VmStatusReason.Migrating, "the secondary VM starts after the migration")
                : PlaceSecondary(input, node);
        }

        VmPlan plan = PlaceSecondary(input, node);

        // The disks return to the VM's node, because their secondary's node is the one on which the VM can continue.
        // A disk that is being added must answer the keeper.
        return plan.Next is null && record.Plug is not { Removes: false }
            ? plan with { Switchovers = [.. input.Disks.Where(disk => MustReturn(input, disk, node))], SwitchoverNode = node }
            : plan;
    }

    private static VmPlan PlaceSecondary(VmInput input, string node)
    {
        VmRecord record = input.Record;
        string other = OtherNode(input, node);
        if (input.Disks.FirstOrDefault(disk => !disk.IsProtected) is { } unprotected)
        {
            return NotProtected(
                VmStatusReason.NeedsSecondNode, $"needs a second node. The volume {unprotected.Volume} has no secondary in sync");
        }

        if (input.Disks.Select(disk => disk.Obstacle).OfType<VmReason>().FirstOrDefault() is { } obstacle)
        {
            return NotProtected(obstacle.Name, obstacle.Message);
        }

        if (input.Primary.Report is { State: VmState.Running, Message: { Length: > 0 } problem })
        {
            return NotProtected(VmStatusReason.Impaired, problem);
        }

        if (DiskWithoutCopyOn(input, other) is { } distant)
        {
            return NotProtected(VmStatusReason.DisksApart, Apart(input.Disks[0], distant));
        }

        if (input.Disks.FirstOrDefault(disk => !disk.IsProtectedOn(other)) is { } behind)
        {
            return NotProtected(
                VmStatusReason.NeedsSecondNode, $"needs a second node. The volume {behind.Volume} is not in sync on {other}");
        }

        if (!input.WantsSecondary)
        {
            string others = string.Join(" or ", input.Disks[0].Nodes.Where(n => n != node && IsProtectedOn(input, n)).Append(other)
                .Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal));
            return input.ObstacleToReboot is { } toBoot ? NotProtected(toBoot.Name, $"it could not boot again: {toBoot.Message}")
                : input.Spec.Protection.Suspended
                ? NotProtected(VmStatusReason.Suspended, $"protection is suspended. If {node} is lost, the VM boots again on {other}")
                : WithoutRoomOn(input, other) ?? Protected(input, $"runs on {node}, and boots again on {others} if {node} is lost");
        }

        if (ThirdCopyOf(input) is { } third)
        {
            return NotProtected(VmStatusReason.VolumeUnsuitable, third);
        }

        if (UnfitForLockstep(record.Machine) is { } unfit)
        {
            return NotProtected(VmStatusReason.RestartRequired, $"the VM has booted with {unfit}. Run `vm restart`");
        }

        if (record.Plug is { } plug)
        {
            return NotProtected(VmStatusReason.HotPlug, $"the secondary VM starts after the hot plug of {plug.Describe()}");
        }

        if (!input.AcceptsVms(other))
        {
            return NotProtected(VmStatusReason.NeedsSecondNode, $"needs a second node. {other} is cordoned or excluded");
        }

        if (WithoutRoomOn(input, other) is { } full)
        {
            return full;
        }

        if (input.Disks.FirstOrDefault(disk => !disk.IsInSyncOn(other)) is { } away)
        {
            return NotProtected(VmStatusReason.DisksMoving, $"the primary of the volume {away.Volume} must leave {other} first");
        }

        if (record.SecondaryFailure is { } failure && (BacksOff(failure, input.Now) || input.Primary.State != VmState.Running))
        {
            return NotProtected(VmStatusReason.SecondaryFailed, $"{failure.Message}. The next attempt is at {RetryTime(failure):u}");
        }

        if (input.Primary.State != VmState.Running)
        {
            return NotProtected(VmStatusReason.StartingSecondary, "the VM is leaving its former secondary");
        }

        VmInstance secondary = NewInstance(input, other);
        return Change(
            record with { LastToken = secondary.Token, Secondary = secondary },
            new(VmEventReason.StartingSecondary, $"A secondary VM starts on {other}"));
    }

    /// <summary>Returns why the instance cannot run any more, or null.</summary>
    private static string? EndOf(VmInstance instance, ObservedInstance seen, DateTimeOffset now) =>
        seen.State == VmState.Failed ? seen.Report!.Message
        : seen.State == VmState.PoweredOff ? seen.Report!.Message is { Length: > 0 } crash ? crash : "the guest has shut down"
        : seen.Hosted is { State: HostedState.Ended } ended ? ended.Message
        : instance.Stage == InstanceStage.Launching
            ? now - instance.CreationTime > LaunchTimeout ? $"it did not start{Detail(seen.Hosted?.Message)}" : null
        : seen.Hosted is null ? "it was deleted"
        : seen.SilentFor - seen.AgentSilentFor > KeeperTimeout && !seen.Hosted.IsKeeperUpgrading ? "its keeper does not answer"
        : null;

    /// <summary>A term below the one that the VM has seen is from a restored record, which the volume's reconciler repairs.</summary>
    private static bool HasMovedTo(VmInput input, ObservedDisk disk, string node) =>
        disk.Primary == node && input.Record.Machine?.Disks.Any(known => known.Uid == disk.Uid && known.Term > disk.Term) != true;

    /// <summary>The guest's memory contradicts such a disk. A QEMU that reconnects at that moment would get no error.</summary>
    private static ObservedDisk? RolledBack(VmInput input) =>
        input.Disks.Zip(input.Record.Machine?.OwnDisks ?? []).FirstOrDefault(pair => pair.First.RollbackTerm > pair.Second.Term).First;

    /// <summary>The token follows the clock, so that it also exceeds those of an earlier VM with the same volumes.</summary>
    internal static long NewToken(VmInput input) => Math.Max(
        Math.Max(input.Record.LastToken, input.Record.Machine?.Disks.Max(disk => disk.Token) ?? 0) + 1, input.Now.ToUnixTimeMilliseconds());

    private static VmInstance NewInstance(VmInput input, string node) =>
        new() { Node = node, Token = NewToken(input), CreationTime = input.Now };

    private static ObservedDisk? DiskWithoutCopyOn(VmInput input, string node) =>
        input.Disks.FirstOrDefault(disk => !disk.Nodes.Contains(node));

    private static bool IsProtectedOn(VmInput input, string node) => input.Disks.All(disk => disk.IsProtectedOn(node));

    /// <summary>The best node for the VM besides the given one. It is empty if the disks have one copy.</summary>
    private static string OtherNode(VmInput input, string node) => input.Disks[0] is { Others: [] } pair
        ? pair.Secondary == node ? pair.Primary : pair.Secondary
        : Ranked(input, input.Disks[0].Nodes.Where(other => other != node)).First();

    /// <summary>The name breaks ties, because the order of the secondaries may change at any time.</summary>
    private static IEnumerable<string> Ranked(VmInput input, IEnumerable<string> nodes) => nodes
        .OrderBy(node => DiskWithoutCopyOn(input, node) is not null)
        .ThenBy(node => !input.Disks.All(disk => disk.Primary == node || disk.IsProtectedOn(node)))
        .ThenBy(node => !input.AcceptsVms(node))
        .ThenBy(node => input.Room.LackNow(node) is not null)
        .ThenBy(node => input.Record.Primary is { } primary && input.Room.LackAfterLoss(primary.Node, node) is not null)
        .ThenBy(node => input.Group?.CountOn(node))
        .ThenBy(node => node != input.Disks[0].Primary)
        .ThenBy(node => node, StringComparer.Ordinal);

    /// <summary>Such a volume could fail over to the node that has no secondary VM.</summary>
    private static string? ThirdCopyOf(VmInput input) => input.Disks.FirstOrDefault(disk => disk.HasThirdCopy) is { } disk
        ? $"the volume {disk.Volume} has three copies, but mode Lockstep needs two. Set its spec.replicas to 2, or use mode Restart"
        : null;

    private static string Apart(ObservedDisk first, ObservedDisk other) =>
        $"the volume {first.Volume} is on {string.Join(" and ", first.Nodes)}, "
        + $"but {other.Volume} is on {string.Join(" and ", other.Nodes)}. "
        + (other.PendingMove ?? first.PendingMove ?? "The operator is moving them to the same nodes");

    private static VmFailover NewFailover(VmInput input, string node, string reason) =>
        new() { Node = node, Reason = reason, StartTime = input.Now };

    private static VmFailover? Rebooting(VmFailover? failover) => failover is null ? null : failover with { Reboots = true };

    private static VmFailure Failure(VmInput input, string message, int earlier) =>
        new() { Message = message, Time = input.Now, Count = earlier + 1 };

    private static bool BacksOff(VmFailure failure, DateTimeOffset now) =>
        now < RetryTime(failure) && !StoredTime.IsAhead(failure.Time, now);

    private static DateTimeOffset RetryTime(VmFailure failure) => failure.Time + Pauses.AfterFailures(failure.Count);

    private static string Detail(string? message) => string.IsNullOrEmpty(message) ? "" : $". {Sentence(message)}";

    private static string Sentence(string text) => text.StartsWith("the ", StringComparison.Ordinal) ? "T" + text[1..] : text;

    private static VmPlan Protected(VmInput input, string text) =>
        new(VmPhase.Protected, new(VmStatusReason.Protected, $"Protected: {text}"
            + (input.Disks.FirstOrDefault(disk => disk.IsManual) is { } manual
                ? $". The volume {manual.Volume} fails over only on request"
                : "")));

    private static VmPlan NotProtected(string reason, string text) => new(VmPhase.NotProtected, new(reason, $"Not protected: {text}"));

    private static VmPlan FailingOver(VmFailover failover) =>
        new(VmPhase.FailingOver, new(VmStatusReason.FailingOver, $"Failing over to {failover.Node}, because {failover.Reason}"));

    /// <summary>The phase of such a plan is not used. The next plan gives it.</summary>
    private static VmPlan Change(VmRecord next, VolumeEvent? happened = null) =>
        new(VmPhase.Pending, new("", "")) { Next = next with { Revision = next.Revision + 1 }, Event = happened };
}
