using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The whole failover decision of one plan: detect a failure, rank the copies, apply the holds. The record decides who may write, so a
/// wrong verdict causes a needless failover. That loses nothing, unless it goes to the last checkpoint.
/// </summary>
internal sealed class Failover
{
    /// <summary>Names of the holds that also apply to a promotion.</summary>
    public const string BetterCopy = "BetterCopy", NoCheckpoint = "NoCheckpoint", OldCheckpoint = "OldCheckpoint";

    /// <summary>A live replication connection extends the timeout. It stays finite, because a frozen process keeps connections.</summary>
    public const int TimeoutFactorWhileConnected = 2;

    /// <summary>An agent that the operator cannot call shows that it lives only by its Lease, once per second.</summary>
    private static readonly TimeSpan ShortestTimeoutWhileConnected = TimeSpan.FromSeconds(2);

    /// <summary>After a graceful stop. A restart takes longer than the heartbeat timeout, and guests wait for it.</summary>
    public static readonly TimeSpan RestartTimeout = TimeSpan.FromSeconds(30);

    /// <summary>
    /// An agent opens its replicas before it answers. So a missing replica is lost, or was released by an unfinished switchover. This
    /// timeout leaves time to reopen a released replica.
    /// </summary>
    public static readonly TimeSpan MissingReplicaTimeout = TimeSpan.FromSeconds(3);

    /// <summary>A primary that can reach the record resumes I/O within seconds. This leaves time for a slow API server.</summary>
    public static readonly TimeSpan HeldTimeout = TimeSpan.FromSeconds(30);

    /// <summary>For a primary that renews its Lease, but accepts no connection. It is as long as a restart of its agent may take.</summary>
    public static readonly TimeSpan UnreachableTimeout = RestartTimeout;

    /// <summary>After this time, Linux too reports a task as hung. An overloaded disk usually answers sooner.</summary>
    public static readonly TimeSpan SilentDiskTimeout = TimeSpan.FromMinutes(2);

    /// <summary>The nodes behind a failed switch return seconds apart, and their connections retry at different times.</summary>
    public static readonly TimeSpan SharedOutageTimeout = TimeSpan.FromSeconds(15);

    /// <summary>Time for an agent to restart.</summary>
    public static readonly TimeSpan ShortWait = TimeSpan.FromSeconds(30);

    /// <summary>Time for a pool to be mounted, or for an administrator to remove a fault.</summary>
    public static readonly TimeSpan LongWait = TimeSpan.FromMinutes(10);

    /// <summary>Time for a change of the leader, and for a guest to freeze.</summary>
    private static readonly TimeSpan CheckpointMargin = TimeSpan.FromSeconds(30);

    private readonly VolumeInput input;
    private readonly VolumeRecord record;
    private readonly Candidate recorded;
    private readonly Hold[] obstacles;
    private readonly BetterCopyWait? waitForPrimary;
    private readonly ObservedReplica? best;
    private readonly Hold? hold;

    public Failover(VolumeInput input, VolumeRecord record)
    {
        (this.input, this.record) = (input, record);
        Primary = Observed(record.Primary);
        ObservedReplica other = input.Stalls.WithoutDiskWait(Observed(record.Secondary));
        recorded = new(other, KeepsAllWrites(other) ? RecoveryPoint.LatestWrite : DefaultPoint(other));
        obstacles = [.. Holding(recorded, h => h.Kind == HoldKind.Obstacle)];
        waitForPrimary = WaitForPrimary() ?? WaitForOthers();
        ObservedReplica? witness = record.Candidates.Select(Observed).FirstOrDefault(copy => copy.HearsPrimary) ?? Secondary;

        PrimaryVerdict? incomplete = DetectIncompletePromotion();
        Verdict = incomplete ?? DetectStall() ?? Detect(Primary, witness, input.Spec.Failover.HeartbeatTimeout, record.MayHoldData);
        best = RankCopies();
        Requested = input.Intent.Failover is { } request && request.OfTerm == record.Term ? Answer(request) : null;
        bool hasFailed = Verdict.Health is PrimaryHealth.Dead or PrimaryHealth.Faulted;
        hold = Holding(recorded, h => h.Kind == HoldKind.Grace ? incomplete is null : hasFailed && Granted is null).FirstOrDefault();
        if (hold?.Kind is HoldKind.Grace or HoldKind.Doubt)
        {
            Verdict = new(PrimaryHealth.Suspect, hold.Remaining(this) ?? VolumePlanner.BusyRecheck, hold.Message(this, recorded));
        }
    }

    /// <summary>The record with the candidate of this decision as its first secondary.</summary>
    public VolumeRecord Record => record;

    public ObservedReplica Primary { get; }

    public ObservedReplica? Secondary => record.Secondary.Length == 0 ? null : recorded.Copy;

    public PrimaryVerdict Verdict { get; }

    /// <summary>The answer to a user's request for this term, or null.</summary>
    public FailoverDecision? Requested { get; }

    public FailoverDecision? Granted => Requested?.Verdict == FailoverVerdict.Allowed ? Requested : null;

    /// <summary>Null: the primary stays.</summary>
    public VolumeState? State => Verdict.Health switch
    {
        _ when Granted is not null => VolumeState.TakingOver,
        PrimaryHealth.Alive => null,
        PrimaryHealth.Suspect or PrimaryHealth.AwaitsBetterCopy => VolumeState.PrimarySuspect,
        _ => hold is null ? VolumeState.TakingOver : VolumeState.PrimaryLost,
    };

    public Candidate Successor => Granted is { } granted ? new(granted.Successor ?? recorded.Copy, granted.RecoveryPoint) : recorded;

    public FailoverHold? Waiting =>
        Verdict.Health == PrimaryHealth.AwaitsBetterCopy ? FailoverHold.Of(BetterCopy, WaitOf(Primary, recorded.Copy)!.Limit)
        : hold is null ? null
        : FailoverHold.Of(hold.Name, hold.Limit?.Invoke(this));

    /// <summary>Only the primary's silence justifies discarding its writes.</summary>
    public bool ReliesOnSilence => Granted is null && recorded.RollsBack && !Primary.Answers;

    public bool IsInSync => record.SecondaryState == SecondaryState.InSync;

    /// <summary>Returns the decision for the best secondary in sync. If the primary stays, that is the first one.</summary>
    public static Failover Best(VolumeInput input, VolumeRecord record) =>
        record.Candidates.Count < 2 ? new(input, record) : record.Candidates.Select(node => new Failover(input, record.Preferring(node)))
            .OrderBy(f => f.State switch { VolumeState.TakingOver => 0, null => 2, _ => 1 })
            .ThenBy(f => f.State is null ? default : f.Rank).First();

    /// <summary>Lower is better. Chooses among copies that are equally safe.</summary>
    internal static (bool, bool, bool, bool, bool, bool) Preference(VolumeInput input, VolumeRecord record, ObservedReplica copy) => (
        !copy.IsFollowed,
        copy.Node == record.NextSecondary,
        copy.Node != input.Group?.VmNode && record.ConsumerOn(copy.Node) is null && !(copy.SinceGuest < Replacement.GoneGrace),
        copy.Node != input.Group?.StandbyNode,
        input.Facts(copy.Node) is { Schedulable: false } or { Excluded: true } or { IsRemoved: true },
        copy.Node != input.Spec.Placement.PrimaryNode);

    /// <summary>Lower is better. A candidate that rejects its check lets an equal one try, and after its time also a riskier one.</summary>
    private (int, bool, bool, int, TimeSpan, bool, (bool, bool, bool, bool, bool, bool)) Rank => (
        Granted is { IsForced: true } && !input.TrustedNodes.Contains(recorded.Copy.Node) ? 1 : 0,
        obstacles.Any(h => h.Override == SkippedBy.Nothing),
        recorded.Copy.RejectingFor >= LongWait,
        recorded.Copy.RiskOfLoss,
        recorded.Copy.RejectingFor,
        !recorded.Copy.IsUsable || recorded.Copy.IsAgentOutdated,
        Preference(input, record, recorded.Copy));

    private ObservedReplica Observed(string node) => input.Observed(node);

    // 1. Detect a failure of the primary.

    /// <summary>
    /// Finds a recorded primary that is not promoted yet and may lack writes that the former primary has. At equal risk it stays the
    /// primary, because the check before the failover has flushed it.
    /// </summary>
    private PrimaryVerdict? DetectIncompletePromotion()
    {
        // A faulted copy cannot be promoted. It follows the rules for faults, which also reopen both copies if both lost power.
        bool awaitsPromotion = IsInSync && Primary is { Answers: true, Role: Role.Secondary, State: not ReplicaState.Faulted };
        bool isForced = input.Intent.Failover is { AcceptDataLoss: true } forced && forced.ForceUid == input.Uid;
        if (!awaitsPromotion || isForced || Secondary is not { } former || former.RiskOfLoss >= Primary.RiskOfLoss)
        {
            return null;
        }

        string reason = $"{Primary.Node} may have lost writes before its promotion";

        // A secondary of this term may have been attached to it, before it was reverted. A failover to its checkpoint discards writes,
        // so the ordinary rules apply.
        bool mayRollBack = former.IsSecondaryOf(record.Term) && input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint;
        return former is { IsAvailable: true, State: not ReplicaState.Faulted }
                ? new(mayRollBack ? PrimaryHealth.Faulted : PrimaryHealth.Incomplete, default, reason)
            : WaitOf(Primary, former) is { } wait
                ? new(PrimaryHealth.AwaitsBetterCopy, VolumePlanner.IdleRecheck,
                    $"{wait.Reason}. If {former.Node} does not recover, stop its agent or its node")
            : null;
    }

    /// <summary>Finds a primary that reports no fault but does not serve. A stall counts only if a failover can end it.</summary>
    private PrimaryVerdict? DetectStall()
    {
        if (Primary.IsSecondaryOf(record.Term))
        {
            return new(PrimaryHealth.Faulted, default, $"the record was edited: {Primary.Node} is a secondary of term {record.Term}");
        }

        if (Primary is { Answers: true, Term: > 0 } && AreDisksSwapped)
        {
            return new(PrimaryHealth.Faulted, default, $"the copy of term {record.Term} is on {record.Secondary}. Were the disks swapped?");
        }

        // With an old checkpoint the volume counts as PrimaryLost, whose status names the user's choices.
        return recorded.Copy.RiskOfLoss > 0 || obstacles.Any(h => h.Name != OldCheckpoint) ? null
            : input.Stalls.PrimaryHeld >= HeldTimeout && Primary.State != ReplicaState.Faulted
                ? new(PrimaryHealth.Faulted, default, $"{Primary.Node} holds all I/O. It may have no access to the record")
            : (input.IsRecordConfirmed || recorded.Copy.Connected) && IsCutOff && WaitingNode() is { } node
                ? new(PrimaryHealth.Dead, default, $"the operator cannot reach {Primary.Node}, and a guest or pod on {node} waits for it")
            : null;
    }

    public bool AreDisksSwapped => Primary.Term < record.Term && recorded.Copy.IsPrimaryOf(record.Term);

    /// <summary>An unreachable primary may still serve its local guests, so the failover must not discard their writes.</summary>
    private bool IsCutOff =>
        input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LatestWrite && input.Stalls.PrimaryUnreachable >= UnreachableTimeout
        && input.Stalls.PrimaryUnreachable >= input.Spec.Failover.HeartbeatTimeout.Value * TimeoutFactorWhileConnected;

    /// <summary>A control plane that has never reached the primary changes no consumer, so a request or a release waits too.</summary>
    private string? WaitingNode() =>
        input.Candidates?.FirstOrDefault(n => n.UnreachableVolumes.Contains(input.Uid))?.Name
        ?? input.Fronts.FirstOrDefault(f => f.Answers && !input.IsRecordConfirmed
            && (record.ConsumerOn(f.Node) is { } grant ? !f.Uses(grant) : f is { Access: not null, Token: 0 }))?.Node;

    /// <param name="primary">The node that the record names.</param>
    /// <param name="survivor">The other node, or null.</param>
    /// <param name="mayHoldData">The record says that the primary holds data, so a missing replica is lost and must not be created.</param>
    public static PrimaryVerdict Detect(
        ObservedReplica primary, ObservedReplica? survivor, TimeSpan heartbeatTimeout, bool mayHoldData = false)
    {
        if (primary.Answers)
        {
            return mayHoldData && primary.State == ReplicaState.Absent && primary.MissingFor >= MissingReplicaTimeout
                ? new(PrimaryHealth.Faulted, default, $"{primary.Node} answers, but its replica is missing (is its pool mounted?)")
                : primary is { IsOpening: true, PoolFailingFor: null }
                ? new(PrimaryHealth.Suspect, heartbeatTimeout, $"{primary.Node} is still opening or closing its replica")
                : primary is { State: ReplicaState.Faulted, IsOpening: false }
                ? new(PrimaryHealth.Faulted, default, $"{primary.Node} cannot serve: {primary.Error ?? "its replica is faulted"}")
                : DetectFailingPool(primary, heartbeatTimeout);
        }

        bool stillConnected = survivor is { HearsPrimary: true };
        TimeSpan needed = stillConnected
            ? new(Math.Max(heartbeatTimeout.Ticks * TimeoutFactorWhileConnected, ShortestTimeoutWhileConnected.Ticks))
            : heartbeatTimeout;
        if (primary.StoppedGracefully && needed < RestartTimeout)
        {
            needed = RestartTimeout;
        }

        string silence = primary.StoppedGracefully ? $"{primary.Silence}, because its agent was stopped" : primary.Silence;

        // If neither node of a connected pair answered, the control plane was cut off. That time says nothing about the primary.
        TimeSpan silentFor = stillConnected && survivor!.AnswersFor is { } back && back < primary.SilentFor ? back : primary.SilentFor;
        if (silentFor < needed)
        {
            return new(PrimaryHealth.Suspect, needed - silentFor,
                stillConnected
                    ? $"{silence}, but is still connected to {survivor!.Node}"
                    : $"{silence}. It counts as lost after {needed.TotalSeconds:0.#} s");
        }

        return new(PrimaryHealth.Dead, default, survivor switch
        {
            { Answers: true, Connected: false } => $"{silence} and has lost its connection to {survivor.Node}",
            { Answers: true, IsPrimarySilent: true } => $"{silence}, and {survivor.Node} receives nothing from it either",
            { Answers: true } => $"{silence}, although its connection to {survivor.Node} is open. It probably hangs",
            _ => silence,
        });
    }

    /// <summary>The agent keeps answering while its disk hangs, so the pool's probe serves as the disk's heartbeat.</summary>
    private static PrimaryVerdict DetectFailingPool(ObservedReplica primary, TimeSpan heartbeatTimeout)
    {
        if (primary.PoolFailingFor is not { } failing)
        {
            return new(PrimaryHealth.Alive, default, $"{primary.Node} answers");
        }

        string reason = $"the pool of {primary.Node} fails its probe ({primary.PoolFault})";
        return failing < heartbeatTimeout
            ? new(PrimaryHealth.Suspect, heartbeatTimeout - failing, reason)
            : new(PrimaryHealth.Faulted, default, reason);
    }

    // 2. Rank the copies. Only a forced failover promotes one that is not in sync.

    /// <summary>
    /// Returns the newest complete and reachable copy other than the primary's, or null. The record may no longer name it, because a
    /// replaced copy is kept until the new one is in sync.
    /// </summary>
    private ObservedReplica? RankCopies()
    {
        IEnumerable<ObservedReplica> copies = record.OtherSecondaries.Select(copy => Observed(copy.Node)).Prepend(recorded.Copy)
            .Where(copy => copy is { IsUsable: true, IsPartlyFilled: false } && (record.IsInSync(copy.Node) || !copy.IsEmpty));
        if (copies.FirstOrDefault(HasEveryWrite) is { } inSync)
        {
            return inSync;
        }

        bool recordHasEveryWrite = Primary is { IsAvailable: true, Serves: true };
        if (!recordHasEveryWrite)
        {
            // If the user has named nodes, only their copies count.
            copies = copies.Concat(input.Nodes.Where(n => HasContent(n) && !record.Names(n.Node) && !ReportTrust.IsStranger(input, n.Node)))
                .Where(n => input.TrustedNodes.Count == 0 || input.TrustedNodes.Contains(n.Node));
        }

        return copies.OrderBy(copy => !input.TrustedNodes.Contains(copy.Node))
            .Aggregate(default(ObservedReplica), (newest, copy) => newest is null || copy.IsAheadOf(newest) ? copy : newest);
    }

    private static bool HasContent(ObservedReplica copy) => copy.IsUsable && copy.Content.Length > 0;

    /// <summary>
    /// An automatic failover discards writes only if the primary has died without notice, or if the user may keep a VM's state for each
    /// checkpoint. In all other cases its guest may still run.
    /// </summary>
    private bool KeepsAllWrites(ObservedReplica copy) =>
        (Primary.Answers || Primary.StoppedGracefully || copy.HearsPrimary) && ReplicaSettings.Of(input.Spec).AllowsExtraCheckpoint;

    /// <summary>A former primary whose successor never served resumes at its latest write, because it has no checkpoint.</summary>
    private RecoveryPoint DefaultPoint(ObservedReplica copy) =>
        copy is { Answers: true, Role: not Role.Secondary } ? RecoveryPoint.LatestWrite : input.Spec.EffectiveRecoveryPoint;

    // 3. Apply the holds. The first one that applies decides.

    internal static readonly Hold[] Holds =
    [
        new("SilentDisk", HoldKind.Grace, SkippedBy.Request,
            (f, _) => f.WouldDiscardWrites && f.Primary.IsDiskSilent,
            (f, _) => $"the disk of {f.Primary.Node} does not answer. {f.GraceAdvice(SilentDiskTimeout)}",
            Limit: _ => SilentDiskTimeout, Waited: f => f.input.Stalls.PrimaryDiskSilent),

        // A secondary whose connection keeps breaking must not renew the wait for ever.
        new("SharedOutage", HoldKind.Grace, SkippedBy.Request,
            (f, c) => f.WouldDiscardWrites && c.Copy.AnswersFor < f.Primary.SilentFor
                && f.input.Stalls.SecondaryAlone < 2 * SharedOutageTimeout,
            (f, c) => $"{f.Primary.Silence}, and {c.Copy.Node} has only just answered. {f.GraceAdvice(SharedOutageTimeout)}",
            Limit: _ => SharedOutageTimeout, Waited: f => f.recorded.Copy.AnswersFor),
        new("SiteShutDown", HoldKind.Delay, SkippedBy.Request,
            (f, _) => f.input.IsSiteShutDown && !f.Primary.Answers,
            (f, _) => $"the site is shut down, so {f.Primary.Node} is expected to return"),
        new(BetterCopy, HoldKind.Delay, SkippedBy.Force,
            (f, _) => f.waitForPrimary is not null,
            (f, _) => f.waitForPrimary!.Reason,
            Limit: f => f.waitForPrimary!.Limit),
        new("NoSecondary", HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => c.Copy.Node.Length == 0,
            (f, _) => $"there is no secondary{f.RecoveryAdvice}"),

        // With InSync, a resync has not begun, or its end is being recorded. CheckCandidate detects which.
        new("NotInSync", HoldKind.Obstacle, SkippedBy.Force,
            (f, _) => !f.IsInSync,
            (f, c) => f.record.SecondaryState == SecondaryState.None ? $"there is no secondary{f.RecoveryAdvice}"
                : $"{c.Copy.Node} is {f.record.SecondaryState}: it misses acknowledged writes{f.RecoveryAdvice}"),
        new("CopySilent", HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => !c.Copy.Answers,
            (_, c) => $"{c.Copy.Node} does not answer either", IsTransient: true),
        new("PoolFailing", HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => c.Copy.PoolFailingFor is not null,
            (_, c) => $"the pool of {c.Copy.Node} fails its probe ({c.Copy.PoolFault})", IsTransient: true),
        new("CopyOpening", HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => c.Copy.State == ReplicaState.WaitingArbiter,
            (_, c) => $"{c.Copy.Node} has not opened its replica yet", IsTransient: true),
        new("CopyFaulted", HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => c.Copy.State == ReplicaState.Faulted,
            (_, c) => $"{c.Copy.Node}'s replica is faulted: {c.Copy.Error}"),
        new(NoCheckpoint, HoldKind.Obstacle, SkippedBy.Nothing,
            (_, c) => c.RollsBack && CheckpointRefusal(c.Copy) is not null,
            (_, c) => CheckpointRefusal(c.Copy)!.Reason),
        new(OldCheckpoint, HoldKind.Obstacle, SkippedBy.Request,
            (f, c) => c.RollsBack && f.HasOldCheckpoint(c.Copy),
            (f, c) => $"checkpoints had stopped, so the last one lacks the writes of {c.Copy.UncheckpointedFor.TotalSeconds:0} s. "
                + $"`{f.input.FailoverCommand} --recovery-point LatestWrite` keeps them, and `{f.input.FailoverCommand}` discards them"),
        new("ManualPolicy", HoldKind.Obstacle, SkippedBy.Request,
            (f, _) => f.input.Spec.Failover.Policy == FailoverMode.Manual,
            (f, _) => $"spec.failover.policy is Manual: run `{f.input.FailoverCommand}`"),

        // Its disk may have been silent for most of that time, so both timeouts add up.
        new("PrimaryHeld", HoldKind.Delay, SkippedBy.Request,
            (f, _) => f.WouldDiscardWrites && f.Primary is { Suspended: true, State: not ReplicaState.Faulted, PoolFailingFor: null },
            (f, _) => $"it would discard the writes since the last checkpoint, so {f.Primary.Node} gets "
                + $"{(SilentDiskTimeout + HeldTimeout).TotalSeconds:0} s to recover. `{f.input.FailoverCommand}` starts it now",
            Limit: _ => SilentDiskTimeout + HeldTimeout, Waited: f => f.input.Stalls.PrimaryHeld),
        new("LateHeartbeat", HoldKind.Doubt, SkippedBy.Request,
            (f, _) => f.ReliesOnSilence && f.input.HasLateHeartbeat,
            (f, _) => $"{f.Primary.Silence}, but a heartbeat has just arrived"),
    ];

    private IEnumerable<Hold> Holding(Candidate candidate, Func<Hold, bool> counts) =>
        Holds.Where(h => counts(h) && h.Applies(this, candidate));

    /// <summary>False if a secondary VM continues, because its guest loses nothing.</summary>
    private bool WouldDiscardWrites => obstacles.Length == 0 && recorded.RollsBack && !recorded.Copy.IsFollowed;

    /// <summary>The content from before a resync is no checkpoint, because the secondary began the resync with empty buffers.</summary>
    internal static FailoverDecision? CheckpointRefusal(ObservedReplica copy) =>
        copy.Role != Role.Secondary || copy.State == ReplicaState.Prepared || copy.ResyncsOverOlder || copy.LacksCheckpoint
            ? Refuse(
                $"{copy.Node} holds no checkpoint. A failover with `--recovery-point LatestWrite` serves its latest complete content",
                RecoveryPoint.LastCheckpoint)
            : null;

    /// <summary>
    /// Only the control plane takes checkpoints. A failed attempt or a new leader delays one by another interval. A frozen primary stays
    /// connected, so the time until it counts as dead adds to the age.
    /// </summary>
    private bool HasOldCheckpoint(ObservedReplica copy) =>
        !copy.IsFollowed && input.Spec.EffectiveCheckpointInterval is { Ticks: > 0 } interval
        && copy.UncheckpointedFor > (2 * interval) + CheckpointMargin
            + (TimeoutFactorWhileConnected * input.Spec.Failover.HeartbeatTimeout.Value);

    /// <summary>A former primary that lost power rejects its check. That reopens it as a secondary, which then waits here.</summary>
    private BetterCopyWait? WaitForPrimary()
    {
        BetterCopyWait? wait = IsInSync ? WaitOf(Secondary, Primary) : null;
        return wait?.Limit is not null && Secondary is { Role: Role.Primary, MayMissWrites: true } ? null : wait;
    }

    /// <summary>Another copy in sync may have the writes that the candidate lacks. One that keeps rejecting is not awaited.</summary>
    private BetterCopyWait? WaitForOthers() => record.Candidates.Skip(1).Select(Observed).Where(other => other.RejectingFor < LongWait)
        .Select(other => WaitOf(Secondary, other)).FirstOrDefault(wait => wait is not null);

    /// <summary>
    /// The copy that serves first overwrites the other one. So a copy that may lack unflushed writes waits for the other copy in sync,
    /// whichever role the record gives them. A primary that has lost writes keeps the same times by itself, even without a control plane.
    /// </summary>
    /// <returns>Null if <paramref name="candidate"/> may serve. A copy that reports no loss counts as complete.</returns>
    public static BetterCopyWait? WaitOf(ObservedReplica? candidate, ObservedReplica other)
    {
        if (candidate is not { RiskOfLoss: > 0 } || other.RiskOfLoss > candidate.RiskOfLoss)
        {
            return null;
        }

        bool isBetter = other.RiskOfLoss < candidate.RiskOfLoss;
        if (isBetter && (other.IsStalled || ServesSoon(other) || AwaitsPromotion(other, candidate)))
        {
            return new(DescribeRisk(candidate, other), Limit: null);
        }

        // It has lost writes while it served, so its disk may be failing. After a wait it would overwrite the candidate.
        if (!isBetter && other is { Suspended: true, AwaitsSecondary: false })
        {
            return null;
        }

        TimeSpan limit = LimitFor(candidate, other);
        return UnusableFor(other) < limit
            ? new($"{DescribeRisk(candidate, other)}. It waits up to {limit.TotalSeconds:0} s for {other.Node}", limit)
            : null;
    }

    /// <summary>An interrupted flush has usually succeeded, so it does not justify a long outage.</summary>
    public static TimeSpan LimitFor(ObservedReplica candidate, ObservedReplica other) =>
        candidate.MayMissWrites && other is { Answers: true, MayMissWrites: false } ? LongWait : ShortWait;

    private static TimeSpan? UnusableFor(ObservedReplica copy) => copy switch
    {
        { Answers: false } => copy.AwaitedFor < copy.SilentFor ? copy.AwaitedFor : copy.SilentFor,
        { PoolFailingFor: { } failingFor } => copy.AwaitedFor < failingFor ? copy.AwaitedFor : failingFor,
        { IsOpening: true } => TimeSpan.Zero,
        { State: ReplicaState.Absent } => copy.RejectingFor,
        { State: ReplicaState.Faulted } => copy.FaultedFor,
        _ => null,
    };

    private static bool AwaitsPromotion(ObservedReplica copy, ObservedReplica former) =>
        copy.Role == Role.Secondary && former.Role == Role.Secondary && copy.Term < former.Term && UnusableFor(copy) is null;

    private static bool ServesSoon(ObservedReplica copy)
    {
        bool hasPassingFault = copy.HasInterruptedFlush || copy.HasRebooted || copy.IsClosing;
        bool isOpen = copy.Serves || copy.State == ReplicaState.WaitingArbiter;
        return copy is { IsAvailable: true, Role: Role.Primary } && (isOpen || hasPassingFault);
    }

    // 4. Answer a user's request. The primary may still run. The new term fences it, so no acknowledged write is lost.

    private FailoverDecision Answer(FailoverRequest request)
    {
        RecoveryPoint point = request.RecoveryPoint ?? DefaultPoint(recorded.Copy);

        // A pause of its I/O does not count.
        bool canResync = Primary is { State: not ReplicaState.FailoverFailed, RejectsSecondary: false, ResyncObstacle.Length: 0 };
        bool isHealthy = Primary is { Serves: true, PoolFailingFor: null } && canResync;
        return request.ForceUid switch
        {
            null when isHealthy && !IsInSync => Refuse($"{Primary.Node} serves, and no secondary is in sync. Wait for the resync", point),
            null => Decide(new(recorded.Copy, point), SkippedBy.Request),
            var uid when uid != input.Uid => Refuse($"{uid} is not this volume's UID", point),
            _ when !request.AcceptDataLoss => Refuse("a forced failover needs --accept-data-loss", point),

            // The command may come late, or a second time.
            _ when isHealthy => Refuse(
                $"{Primary.Node} serves, so no failover has to be forced. To discard its writes anyway, stop its agent or its node first",
                point),
            _ => Force(best ?? recorded.Copy, request.RecoveryPoint),
        };
    }

    private FailoverDecision Force(ObservedReplica copy, RecoveryPoint? point)
    {
        FailoverDecision forced =
            Decide(new(copy, point ?? DefaultPoint(copy)), SkippedBy.Force) with { IsForced = true, Successor = best ?? Secondary };
        if (forced.Verdict == FailoverVerdict.Allowed)
        {
            string writes = $"writes that {record.Primary} acknowledged{UnreachableRisk(Primary)}";
            string risk = !record.ReplicatesTo(copy.Node) ? $"holds an older copy, and may miss {writes}"
                : HasEveryWrite(copy) ? "is recorded as in sync. If its disk holds older content anyway, the newer writes are lost"
                : $"is {record.StateOf(copy.Node)} and misses {writes}";
            forced = forced with { LosesWrites = !HasEveryWrite(copy), Reason = $"forced: {copy.Node} {risk}" };
        }

        if (!Primary.Serves && AdviceOnStrangers() is { } advice)
        {
            return forced with { Verdict = FailoverVerdict.Refused, Reason = advice };
        }

        return best is not null || input.TrustedNodes.Count == 0 ? forced : forced with
        {
            Verdict = FailoverVerdict.Wait,
            Reason = $"{ReportTrust.Annotation} names {string.Join(", ", input.TrustedNodes)}, which reports no usable copy now. "
                + "Repair it, or remove the annotation",
        };
    }

    private FailoverDecision Decide(Candidate candidate, SkippedBy request) =>
        Holding(candidate, h => h.Override > request).FirstOrDefault() is { } first
            ? new(first.IsTransient || first.Limit?.Invoke(this) is not null ? FailoverVerdict.Wait : FailoverVerdict.Refused,
                first.Message(this, candidate), candidate.Point)
            : new(FailoverVerdict.Allowed, $"{candidate.Copy.Node} is in sync", candidate.Point);

    private bool HasEveryWrite(ObservedReplica? copy) => copy is not null && record.IsInSync(copy.Node);

    private static FailoverDecision Refuse(string reason, RecoveryPoint point) => new(FailoverVerdict.Refused, reason, point);

    // 5. Check the recovery point again, between the change of the record and the promotion.

    public FailoverHold? HoldOfPromotion(VolumeState state)
    {
        // Until the promotion, a former primary that cannot read the record keeps acknowledging writes that both copies have.
        // A request covers them only while it is recent.
        bool isRequested = input.Intent.WithoutExpired(input.Now).Failover?.Began(record) == true;
        bool isOld = HasOldCheckpoint(input.Stalls.WithoutDiskWait(Primary)) && !isRequested;
        bool isLost = state switch
        {
            VolumeState.Promoting => Primary.State == ReplicaState.Prepared || Primary.LacksCheckpoint || isOld,

            // The promotion had begun, but has not changed the disk.
            VolumeState.PrimaryLost => Primary.IsPrimaryOf(record.Term) && Primary.HoldsCheckpoint == false,
            _ => false,
        };
        return isLost && PromotionPoint() == RecoveryPoint.LastCheckpoint
            ? FailoverHold.Of(isOld ? OldCheckpoint : NoCheckpoint, limit: null)
            : null;
    }

    /// <summary>A switchover never rolls back to a checkpoint. A failover uses the requested recovery point.</summary>
    public RecoveryPoint PromotionPoint()
    {
        bool wasCheckedForRollback = Primary.CheckpointFailoverTerm == record.Term;
        bool canRollBack =
            Primary is { Role: Role.Secondary, HoldsCheckpoint: true } && Primary.Term < record.Term && !HasOldCheckpoint(Primary);
        return Takeover.PointFor(Primary,

            // A takeover to a checkpoint records the former primary's copy as Stale.
            IsInSync ? RecoveryPoint.LatestWrite
            : input.Intent.Failover is { RecoveryPoint: { } point } request && request.Began(record) ? point

            // The request may have been replaced or removed since the record changed.
            : Primary.ForcedTerm == record.Term && !wasCheckedForRollback ? RecoveryPoint.LatestWrite
            : wasCheckedForRollback && canRollBack ? RecoveryPoint.LastCheckpoint
            : input.Spec.EffectiveRecoveryPoint);
    }

    // 6. Explain the decision.

    /// <summary>The hold's message in state PrimaryLost, unless there is more useful advice.</summary>
    public string Explain()
    {
        if (AdviceOnStrangers() is { } advice)
        {
            return advice;
        }

        // The primary has not served since its start, and the other copy is a later state of it.
        bool isBehind = best is not null && Rebuild.Descends(best, Primary) && !Rebuild.Descends(Primary, best);
        if (!IsInSync && isBehind && Primary is { State: ReplicaState.Faulted, Suspended: true })
        {
            return $"the record does not name a copy in sync, but {best!.Node} has writes that {Primary.Node} lacks. "
                + $"`{input.ForcedFailoverCommand}` promotes it, and discards the copy on {Primary.Node}";
        }

        return waitForPrimary is { } wait && (Primary.IsStalled || wait.Limit == LongWait)
            ? $"{wait.Reason}. If {(WaitForPrimary() is null ? "that copy" : Primary.Node)} does not recover, "
                + $"`{input.ForcedFailoverCommand}` gives up those writes"
            : hold!.Message(this, recorded);
    }

    /// <summary>A warning for the user. An unreachable degraded primary keeps serving until it reads the record.</summary>
    public static string UnreachableRisk(ObservedReplica former) =>
        former.Answers ? "" : $". {former.Node} cannot be reached. Writes that it acknowledges until it reads the record are lost";

    public static string DescribeRisk(ObservedReplica worse, ObservedReplica better) =>
        $"{worse.Node} {(worse.MayMissWrites ? "lost its write cache" : "died in a flush")}, and may lack writes that {better.Node} has";

    private string GraceAdvice(TimeSpan limit) =>
        $"A failover discards the writes since the last checkpoint, so it waits {limit.TotalSeconds:0} s. "
        + $"`{input.FailoverCommand}` starts it now";

    /// <summary>The older copy may or may not lack writes. Only the primary counted them.</summary>
    private string RecoveryAdvice => best is null
        ? $". Bring {record.Primary} back: no other reachable node holds a complete copy"
        : $". Bring {record.Primary} back. "
            + $"If that is impossible, {best.Node} holds a complete older copy, which may miss the latest writes: "
            + $"`{input.FailoverCommand} --force --accept-data-loss {record.Uid}` promotes it";

    /// <summary>
    /// Names the nodes without a finalizer whose copies may be better than the one that a forced failover would promote. A disk may have
    /// moved to a node with another name. Null if there are none, or if the user has chosen a usable copy.
    /// </summary>
    private string? AdviceOnStrangers()
    {
        ObservedReplica[] copies = [.. input.Nodes.Where(n => MayBeBetter(n) && IsUnlisted(n.Node))];
        string[] nodes = [.. copies.Select(n => n.Node)];
        if (nodes.Length == 0 || (input.TrustedNodes.Count > 0 && best is not null) || HasEveryWrite(best))
        {
            return null;
        }

        return $"{string.Join(", ", nodes)} is not in the record, but reports a copy"
            + (best is null ? "" : $" that may have writes which {best.Node} lacks")
            + $". It may miss the latest writes, so bring {record.Primary} back if that is possible. "
            + "If it is not, and you trust that report, "
            + (copies.FirstOrDefault(n => n.State == ReplicaState.Faulted) is { } faulted
                ? $"repair the copy on {faulted.Node} ({faulted.Error}) and run "
                : "run ")
            + $"{ReportTrust.Command(input, ReportTrust.ConsentFor(input, nodes))}"
            + (best is null ? "" : $". Otherwise run it with {best.Node} as the node")
            + $". Then run `{input.ForcedFailoverCommand}`";

        bool IsUnlisted(string node) =>
            ReportTrust.IsStranger(input, node) || (input.TrustedNodes.Contains(node) && !record.Names(node));

        // The content of a faulted copy is unknown. Its files may have been copied to that node.
        bool MayBeBetter(ObservedReplica copy) => copy.State == ReplicaState.Faulted
            ? copy.Role == Role.Primary
            : HasContent(copy) && (best is null || !Rebuild.Descends(best, copy));
    }
}
