using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Rebuilds a record that is gone, or that was restored from a backup, from what the replicas report. A new record is created only for a
/// volume that never had a replica. The rebuilt record continues above the highest revision that was seen, so that every replica accepts
/// it. <see cref="ReportTrust"/> limits which nodes it may name.
/// </summary>
internal static class RecordRecovery
{
    /// <summary>A former leader that wakes up exits within this time. It may not know of a failover to the secondary.</summary>
    private static readonly TimeSpan FormerLeaderTimeout = TimeSpan.FromSeconds(30);

    /// <summary>A primary that has just started reads the record within this time, if it can reach it.</summary>
    private static readonly TimeSpan ConfirmTimeout = TimeSpan.FromSeconds(10);

    /// <summary>
    /// A forced rebuild skips this many terms, because unreachable nodes may have begun some that no other node has seen. It is a margin.
    /// Only the lost record and those nodes counted the terms, so no exact bound is known.
    /// </summary>
    private const long UnseenTerms = 100;

    private const string UnconfirmedRestore = "etcd was restored, so the record may be outdated";

    /// <summary>True if the stored record is older than the known one, or was edited. Only removing InSync is a harmless edit.</summary>
    public static bool Overrules(VolumeRecord? known, VolumeRecord stored) =>
        known?.Revision > stored.Revision || (known is { Revision: > 0 } && known.Revision == stored.Revision && IsEdited(known, stored));

    private static bool IsEdited(VolumeRecord known, VolumeRecord stored) => stored != known
        && (stored.Candidates.Any(node => !known.IsInSync(node)) || stored != known.WithSecondaries(stored.Secondaries)
            || !known.PrimaryMayChangeTo(stored));

    /// <summary>Null: the record can be used, or the volume is new.</summary>
    public static string? ReasonFor(VolumeInput input)
    {
        ObservedReplica[] replicas = Replicas(input);
        if (input.Record is not { } record)
        {
            // A node gets its finalizer after the first record was written and before a replica is prepared on it.
            return replicas.Length > 0 || input.Holders.Count > 0 || input.NewestRecord is not null
                ? "the record of the volume is gone"
                : null;
        }

        long newest = NewestRevision(input);
        return record.Revision < newest
            ? $"an old copy of the record was restored: it has revision {record.Revision}, and revision {newest} was seen"
            : Overrules(input.NewestRecord, record) || SwappedPrimary(input, record) is not null ? "the record was edited"
            : OfOtherRecord(record, replicas) is { } replica ? $"the replica on {replica.Node} belongs to a different record"

            // The former primary raises the revision of a restored record, so only the term still shows the restore.
            : replicas.FirstOrDefault(r => r.Term > record.Term && (record.Names(r.Node) || input.TrustedNodes.Contains(r.Node)))
                is { } ahead
            ? $"an old copy of the record was restored: it has term {record.Term}, and {ahead.Node} has term {ahead.Term}"
            : record.SecondaryState == SecondaryState.InSync && input.UnconfirmedNodes.Any(node => record.Names(node)) ? UnconfirmedRestore
            : null;
    }

    public static VolumePlan Plan(VolumeInput input, string reason)
    {
        ObservedReplica[] replicas = Replicas(input);
        long term = replicas.Select(r => Math.Max(r.Term, r.HighestTerm)).Append(input.Record?.Term ?? 0)
            .Append(input.NewestRecord?.Term ?? 0).Max();
        ObservedReplica[] primaries =
            [.. replicas.Where(r => term > 0 && r.IsPrimaryOf(term) && (r.State != ReplicaState.Fenced || HasNoSuccessor(input, r)))];
        ObservedReplica? secondary =
            primaries is [var serving] && !IsOutdated(serving, input.KnownRecord) ? InSyncSecondaryOf(serving, replicas) : null;
        string[] silent = [.. input.Nodes.Where(n => MayHoldUnseenData(input, n)).Select(n => n.Node).Union(SilentPeers(input, primaries))];
        if (IsForced(input) && ForcedChoice(input, primaries, replicas) is { } chosen)
        {
            if (!ReportTrust.MayBeNamed(input, chosen.Node))
            {
                return RequireConsent(input, chosen, null);
            }

            RecoveryPoint requested = input.Intent.Failover!.RecoveryPoint ?? RecoveryPoint.LatestWrite;
            if (requested == RecoveryPoint.LastCheckpoint && Failover.CheckpointRefusal(chosen) is { } refused)
            {
                return Wait(input, $"{reason}. {refused.Reason}") with { Failover = refused };
            }

            // The user accepts losing the data on unreachable nodes. The term exceeds all known terms, so that no agent rejects it.
            term += silent.Length > 0 ? UnseenTerms : 0;
            string former = FormerSecondary(input, chosen, replicas);
            VolumePlan rebuild = Write(
                input, Rebuilt(input, chosen, term + 1, former, SecondaryState.Stale), reason, isForced: true);
            RecoveryPoint point = Takeover.PointFor(chosen, requested);
            VolumeAction serve = chosen.Role == Role.Secondary
                ? new VolumeAction.Promote(chosen.Node, term + 1, point)
                : new VolumeAction.PreparePrimary(chosen.Node, term + 1, MustExist: true);
            return rebuild with { Actions = [.. Takeover.Checked(chosen, term + 1, point, isForced: true), .. rebuild.Actions, serve] };
        }

        if (reason == UnconfirmedRestore)
        {
            return WaitForCopies(input, reason, input.UnconfirmedNodes, replicas);
        }

        if (input.KnownRecord is { } edited && edited.Term == term && SwappedPrimary(input, edited) is { } actual)
        {
            SecondaryCopy former = new(edited.Primary, secondary?.Node == edited.Primary ? SecondaryState.InSync : SecondaryState.Stale);
            IEnumerable<SecondaryCopy> others = edited.WithoutCandidates().Secondaries.Where(copy => copy.Node != actual);
            return Write(input, edited.WithSecondaries([former, .. others]) with { Primary = actual }, reason);
        }

        if (input.NewestRecord is { } known && IsNewest(input, known) && replicas.All(r => r.Term <= known.Term)
            && OfOtherRecord(known, replicas) is null)
        {
            return Write(input, WithKnownLossOfSync(input, known), reason);
        }

        if (primaries.Length == 0 && ReleasedPrimary(input, term) is { } released && silent.All(node => node == released))
        {
            // The switchover is abandoned. A replica that has seen a newer record rejects the first call, and then accepts the second.
            return Wait(input, $"{reason}. {released} reports no replica, and a switchover may have released it") with
            {
                Actions = [new VolumeAction.PreparePrimary(released, term, MustExist: true), new VolumeAction.FindReplica(released)],
            };
        }

        // Only a secondary in sync can have become primary since. If each one is accounted for, no unreachable node has newer data.
        bool isNewestKnown = primaries is [var alone] && (secondary is not null || HasNewestCopy(input, alone))
            && !silent.Any(node => MayHaveBeenFurtherCandidate(input, alone, node));
        if (silent.Length > 0 && !isNewestKnown && (replicas.Length > 0 || input.Nodes.Any(n => !n.Answers)))
        {
            return WaitForCopies(input, reason, silent, replicas);
        }

        if (primaries is not [var primary])
        {
            string found = replicas.Length == 0 ? "No node reports a replica. Check that the pools are mounted"
                : $"No single node is the primary of term {term}. Replicas: "
                    + string.Join(", ", replicas.Select(r => $"{r.Node} ({r.Role}, term {r.Term})"))
                    + $". `{input.ForcedFailoverCommand}` continues with the newest copy";
            return Search(input, $"{reason}. {found}");
        }

        ObservedReplica? resumed = input.KnownRecord is { } restored ? input.Replica(restored.Primary) : null;
        if (!primary.Serves && resumed is { Serves: true } && resumed.IsNewerThan(primary) && Rebuild.Descends(resumed, primary))
        {
            // The higher term has no write of its own. A record that named its primary would stop the only current copy.
            return Wait(input,
                $"{reason}. {primary.Node} was promoted but has never served, so {resumed.Node} has the newest copy. "
                + $"`{input.ForcedFailoverCommand}` keeps that copy and resyncs the other. Restart the guests and pods afterwards");
        }

        if (!ReportTrust.MayBePrimary(input, primary.Node) || (secondary is not null && !ReportTrust.MayBeNamed(input, secondary.Node)))
        {
            return RequireConsent(input, primary, secondary);
        }

        if (secondary is null && IsAboutToConfirm(input, primary))
        {
            return Wait(input, $"{reason}. {primary.Node} is reading it, and will then report whether its secondary was in sync");
        }

        if (secondary is null && UncomparedSecondary(input, primary) is { } uncompared)
        {
            return Wait(input,
                $"{reason}. {primary.Node} may lack writes, and waits until {uncompared} has closed their former connection. "
                + $"`{input.ForcedFailoverCommand}` continues without these writes");
        }

        if (secondary is null && FaultedCopyToCompare(input, primary) is { } faulted)
        {
            string message = $"{reason}. The copies cannot be compared while that on {faulted.Node} is faulted ({faulted.Error}). "
                + $"The rebuild waits for it. `{input.ForcedFailoverCommand}` continues without it";
            return Wait(input, message) with
            {
                Actions = faulted.PoolFailingFor is null ? [new VolumeAction.FindReplica(faulted.Node)] : [],
            };
        }

        if (primary.KnownFill == FillState.Pending
            && replicas.FirstOrDefault(
                r => r.KnownFill == FillState.Complete && ReportTrust.MayBeNamed(input, r.Node) && !Rebuild.Descends(primary, r))
            is { } filled)
        {
            return Wait(input,
                $"{reason}. The disk of {primary.Node} is not filled, but {filled.Node} has a copy that is. "
                + $"`{input.ForcedFailoverCommand}` continues with that copy");
        }

        string other = secondary?.Node ?? FormerSecondary(input, primary, replicas);
        SecondaryState state = secondary is not null ? SecondaryState.InSync : SecondaryState.Stale;
        return Write(input, Rebuilt(input, primary, term, other, state) with { Content = ContentFor(input, primary, secondary) }, reason);
    }

    private static VolumePlan WaitForCopies(VolumeInput input, string reason, IEnumerable<string> nodes, ObservedReplica[] replicas)
    {
        string advice = replicas.Length == 0 ? "" : $". `{input.ForcedFailoverCommand}` continues with the newest reachable copy";
        return Search(input, $"{reason}. Waiting for {string.Join(", ", nodes)}, which may hold the newest copy{advice}");
    }

    /// <summary>It was restored together with the record. A rebuild before its next report would call the newer copy Stale.</summary>
    private static bool IsAboutToConfirm(VolumeInput input, ObservedReplica primary)
    {
        bool acceptsRecord = input.Record is { SecondaryState: SecondaryState.InSync } record
            && record.Primary == primary.Node && record.Revision >= primary.RecordRevision;
        return acceptsRecord && primary.State == ReplicaState.WaitingArbiter && input.Stalls.RecordLost < ConfirmTimeout;
    }

    /// <summary>A connected secondary reports no content. A rebuild now would call it Stale, although it may be the better copy.</summary>
    private static string? UncomparedSecondary(VolumeInput input, ObservedReplica primary) =>
        primary is { State: ReplicaState.WaitingArbiter, RiskOfLoss: > 0, PeerNode: { } node }
        && input.Replica(node) is { State: ReplicaState.Running, Connected: true } peer && peer.IsSecondaryOf(primary.Term)
            ? node
            : null;

    /// <summary>Only open copies can prove that they are in sync. A primary that cannot be opened may have lost writes too.</summary>
    private static ObservedReplica? FaultedCopyToCompare(VolumeInput input, ObservedReplica primary)
    {
        TimeSpan waited = input.Stalls.PairWithoutRecord;
        return primary.PeerNode is not { } node || input.Replica(node) is not { } peer || !peer.IsSecondaryOf(primary.Term) ? null

            // The primary is open and outdated. The rebuilt record rejects it.
            : primary is { State: ReplicaState.Faulted, Suspended: true, AnnouncedContent: null } && peer.IsNewerThan(primary) ? null
            : primary is { State: ReplicaState.Faulted, RecordedSecondary: null } && waited < Failover.LongWait ? primary
            : primary.State == ReplicaState.WaitingArbiter && peer.State == ReplicaState.Faulted
                && Failover.WaitOf(primary, peer with { FaultedFor = waited, AwaitedFor = waited }) is not null ? peer
            : null;
    }

    /// <summary>
    /// The record was lost or restored between a failover and its promotion. No copy has the new term, so the former one continues.
    /// A restored object may not list every node that has a copy, so all agents must answer then.
    /// </summary>
    private static bool HasNoSuccessor(VolumeInput input, ObservedReplica fenced) =>
        (input.Record is null
            || (input.Record.Revision < fenced.RecordRevision && (input.Candidates ?? []).All(n => n.AgentAnswers && !n.HasIgnoredCopy)))
        && !input.Nodes.Any(n => MayHoldUnseenData(input, n)) && InSyncSecondaryOf(fenced, input.Nodes) is not null;

    private static ObservedReplica? OfOtherRecord(VolumeRecord record, ObservedReplica[] replicas) =>
        Newest(replicas) is { } newest && ReportTrust.IsOfOtherRecord(newest, record) ? newest : null;

    /// <summary>
    /// The primary may have brought a restored record to the known revision, by recording Stale after its last report. An edit keeps the
    /// revision, so the primary may also have read that a further secondary is Stale, and serve without it. Or the answer to
    /// its own update is still on the way.
    /// </summary>
    private static VolumeRecord WithKnownLossOfSync(VolumeInput input, VolumeRecord known)
    {
        VolumeRecord? stored = (input.Record?.Term, input.Record?.Revision) == (known.Term, known.Revision) ? input.Record : null;
        ObservedReplica primary = input.Observed(known.Primary);
        bool HasLeft(string node) => stored?.StateOf(node) is SecondaryState.Stale or SecondaryState.Syncing
            || (known.Candidates.Count > 1 && (ServesWithout(primary, node) || primary.PeerOf(node) is { Candidate: false }));
        return known.Candidates.Where(HasLeft).Aggregate(known, (record, node) => record.WithState(node, SecondaryState.Stale));
    }

    /// <summary>The primary acknowledges writes without this copy, so it has recorded it as Stale.</summary>
    private static bool ServesWithout(ObservedReplica primary, string node) =>
        primary is { Serves: true, Suspended: false, AwaitsSecondary: false, DefersStale: false }
        && node != primary.PeerNode && primary.PeerOf(node) is not { Connected: true };

    /// <summary>
    /// True if a node other than the primary's partner may have been in sync, and so may have taken over. A primary that has restarted
    /// without the record knows only which copies have its generation.
    /// </summary>
    private static bool MayHaveBeenFurtherCandidate(VolumeInput input, ObservedReplica primary, string node) =>
        node != primary.PeerNode && !ServesWithout(primary, node)
        && (input.Spec.Replicas > 2 || primary.PeerOf(node) is not null || input.KnownRecord?.NextSecondary == node
            || primary.FormerPeers.Any(peer => peer.Node == node && peer.Content.Length > 0 && peer.Content == primary.Content));

    /// <summary>The recorded primary, if it reports no replica and no possible target of a switchover was promoted.</summary>
    private static string? ReleasedPrimary(VolumeInput input, long term) =>
        input.Record is { SecondaryState: SecondaryState.InSync } record && record == input.KnownRecord && record.Term == term
        && IsReleased(input, record) ? record.Primary : null;

    private static bool IsReleased(VolumeInput input, VolumeRecord record) =>
        input.Replica(record.Primary) is { IsAvailable: true, State: ReplicaState.Absent }
        && record.Candidates.All(node => input.Observed(node).IsSecondaryOf(record.Term));

    /// <summary>A primary that was restored from a backup does not know the generation of the newer copy, so it refuses to serve.</summary>
    private static string ContentFor(VolumeInput input, ObservedReplica primary, ObservedReplica? inSync)
    {
        if (!primary.Serves && Replicas(input).FirstOrDefault(r => r.IsNewerThan(primary) && ReportTrust.MayBeNamed(input, r.Node))
            is { } newer)
        {
            return newer.Content;
        }

        // A connected secondary reports no content. It has that of its primary.
        bool isCurrent = inSync is null
            ? primary is { Serves: true, Suspended: false }
            : inSync.Content == primary.Content || primary is { State: ReplicaState.Running, Connected: true };
        return isCurrent ? primary.Content : "";
    }

    /// <summary>Roles never change within a term. So the record is wrong if its primary and a secondary report the opposite.</summary>
    private static string? SwappedPrimary(VolumeInput input, VolumeRecord record) =>
        input.Observed(record.Primary).IsSecondaryOf(record.Term)
            ? record.Secondaries.FirstOrDefault(copy => input.Observed(copy.Node).IsPrimaryOf(record.Term))?.Node
            : null;

    /// <summary>A restored record may not name the secondaries that a primary had last. One of them may have taken over since.</summary>
    private static IEnumerable<string> SilentPeers(VolumeInput input, ObservedReplica[] primaries) =>
        primaries.SelectMany(p => p.Peers.Select(peer => peer.Node).Append(p.PeerNode)).OfType<string>()
            .Where(node => input.Replica(node) is null && input.Facts(node) is { AgentAnswers: false });

    /// <summary>The newest copy. If the user has named nodes, only their copies count.</summary>
    private static ObservedReplica? ForcedChoice(VolumeInput input, ObservedReplica[] primaries, ObservedReplica[] replicas)
    {
        bool isFilled = FillPlanner.Recovered(input) is { State: FillState.Complete };

        // Never ask for trust in an empty copy. Its agent refuses the promotion, and the consent would exclude the copies that return.
        bool IsWanted(ObservedReplica replica) =>
            (input.TrustedNodes.Count == 0 || input.TrustedNodes.Contains(replica.Node))
            && (replica.Role == Role.Primary || !replica.IsEmpty || ReportTrust.MayBeNamed(input, replica.Node))
            && !(isFilled && replica.KnownFill == FillState.Pending);

        ObservedReplica[] usable = [.. replicas.Where(r => r.State != ReplicaState.Faulted && !r.IsPartlyFilled && IsWanted(r))];
        usable = [.. usable.Where(r => r.Serves || !usable.Any(other => other.IsAheadOf(r)))];
        ObservedReplica? primary = primaries is [var only] && IsWanted(only) ? only : null;

        // A revision shows only which copy read the record last. A secondary in sync does not read it.
        return usable.Contains(primary) ? primary
            : usable.OrderBy(r => r.IsEmpty).ThenByDescending(r => Math.Max(r.Term, r.HighestTerm))
                .ThenByDescending(r => r.IsReplicating).ThenByDescending(r => r.RecordRevision).FirstOrDefault() ?? primary;
    }

    private static VolumePlan RequireConsent(VolumeInput input, ObservedReplica primary, ObservedReplica? secondary)
    {
        string consent = ReportTrust.ConsentFor(input, secondary is null ? [primary.Node] : [primary.Node, secondary.Node]);
        string claim = $"{primary.Node} reports the newest copy{(secondary is null ? "" : $", with {secondary.Node} as its secondary")}";
        return Wait(input, $"{claim}, which the record does not confirm. {ReportTrust.Advice(input, consent)}") with { Consent = consent };
    }

    /// <summary>The primary serves, and the newest known record has no other copy in sync. So no other node was promoted.</summary>
    private static bool HasNewestCopy(VolumeInput input, ObservedReplica primary) =>
        (primary is { Serves: true, RecordedSecondary: SecondaryState.Stale or SecondaryState.Syncing or SecondaryState.None }
            || SingleCopy.IsOnlyCopy(input, primary))
        && primary.RecordRevision >= NewestRevision(input);

    /// <summary>
    /// True if no newer record can exist. Only the record's primary can change it, and only an in-sync secondary can be promoted. A primary
    /// without a secondary has nothing to record, so do not wait for it if it is unreachable. During such a wait, the old record's primary
    /// could start and serve.
    /// </summary>
    private static bool IsNewest(VolumeInput input, VolumeRecord known) =>
        known.Revision >= NewestRevision(input) && known.RecordId.Length > 0 && known.SecondaryState switch
        {
            // In a switchover the former primary is closed, and cannot be opened without the record.
            SecondaryState.InSync => HasReported(input, known.Primary) && !HasLeftInSync(input.Replica(known.Primary), known)
                && known.Candidates.All(node => HasReported(input, node) || KnowsOfEveryFailover(input, node)),
            _ => known.Secondaries.All(copy => copy.State != SecondaryState.Syncing) || HasReported(input, known.Primary),
        };

    private static bool KnowsOfEveryFailover(VolumeInput input, string candidate) =>
        input.IsRecordConfirmed && (input.Observed(candidate).Answers || input.Stalls.RecordLost >= FormerLeaderTimeout);

    /// <summary>The primary has recorded the loss of its secondary since it sent this report.</summary>
    private static bool IsOutdated(ObservedReplica primary, VolumeRecord? known) =>
        known is not null && !known.IsInSync(primary.PeerNode ?? known.Secondary) && known.RecordId == primary.RecordId
        && known.Revision > primary.RecordRevision;

    /// <summary>An edit keeps the revision, so the primary may have read Stale under the known one.</summary>
    private static bool HasLeftInSync(ObservedReplica? primary, VolumeRecord known) =>
        primary is { RecordedSecondary: not (null or SecondaryState.InSync) }
        && primary.RecordRevision >= known.Revision && primary.Term == known.Term;

    private static bool HasReported(VolumeInput input, string node) => input.Replica(node) is { } view && !MayHoldUnseenData(input, view);

    /// <summary>A third copy is Stale unless the primary vouches for it. Its resync takes a moment if it was in sync.</summary>
    /// <param name="other">The first secondary, or empty.</param>
    private static VolumeRecord Rebuilt(VolumeInput input, ObservedReplica primary, long term, string other, SecondaryState state)
    {
        IEnumerable<string> known = input.KnownRecord is { } record ? record.Secondaries.Select(c => c.Node).Append(record.Primary) : [];
        IEnumerable<SecondaryCopy> further = primary.Peers.Select(peer => peer.Node).Concat(known)
            .Concat(Replicas(input).Select(r => r.Node))
            .Where(node => node != primary.Node && node != other && input.Replica(node) is not null && ReportTrust.MayBeNamed(input, node))
            .Distinct().Take(Math.Clamp(input.Spec.Replicas - 2, 0, 1)).Select(node =>
                new SecondaryCopy(node, IsVouchedForBy(primary, input.Observed(node)) ? state : SecondaryState.Stale));
        string id = primary.RecordId.Length > 0 ? primary.RecordId : input.Record?.RecordId ?? "";
        return new VolumeRecord(input.Uid, term, primary.Node, "", SecondaryState.None, recordId: id, initialized: true)
            .WithSecondaries(other.Length > 0 ? further.Prepend(new(other, state)) : further);
    }

    /// <summary>The agent is unreachable, its pool may be unmounted, or its replica is unreadable or not open yet.</summary>
    private static bool MayHoldUnseenData(VolumeInput input, ObservedReplica node) =>
        !node.Answers || node is { State: ReplicaState.Faulted, Term: 0 } or { IsOpening: true }
            || (node.State == ReplicaState.Absent && input.Holders.Contains(node.Node));

    private static ObservedReplica[] Replicas(VolumeInput input) =>
        [.. input.Nodes.Where(n => n.Answers && n.State != ReplicaState.Absent)];

    private static long NewestRevision(VolumeInput input) =>
        input.Nodes.Select(n => n.RecordRevision).Append(input.HighestRevision).Append(input.Record?.Revision ?? 0).Max();

    private static ObservedReplica? Newest(IEnumerable<ObservedReplica> replicas) =>
        replicas.OrderByDescending(r => Math.Max(r.Term, r.HighestTerm)).ThenByDescending(r => r.RecordRevision).FirstOrDefault();

    /// <summary>A primary that loses its secondary records that before it acknowledges a write. So its InSync report is reliable.</summary>
    private static ObservedReplica? InSyncSecondaryOf(ObservedReplica primary, IEnumerable<ObservedReplica> replicas)
    {
        bool isReportCurrent =
            primary is { State: ReplicaState.Running, Connected: true } || primary.AwaitsSecondary || primary.State == ReplicaState.Faulted;

        // With several secondaries, the primary may be giving up its partner for another copy, which stays InSync.
        isReportCurrent &= primary.Peers.Count < 2 || (!primary.Suspended && primary.PeerOf(primary.PeerNode ?? "") is { Complete: true });
        return replicas.Where(r => r.IsSecondaryOf(primary.Term) && r.HighestTerm <= primary.Term)
            .Where(r => (r.Node == primary.PeerNode && isReportCurrent && primary.RecordedSecondary == SecondaryState.InSync)
                || IsVouchedForBy(primary, r) || (MayBePeer(r.Node) && WaitsWithSameContent(primary, r)))
            .MinBy(r => (r.RiskOfLoss, r.Node != primary.PeerNode));

        // A copy on another node may be a clone of a secondary.
        bool MayBePeer(string node) => node == primary.PeerNode || primary.FormerPeers.Any(peer => peer.Node == node);
    }

    /// <summary>The primary knows this copy as InSync, and acknowledges no write without it before it has changed the record.</summary>
    private static bool IsVouchedForBy(ObservedReplica primary, ObservedReplica copy) =>
        (primary.AwaitsSecondary || primary.State == ReplicaState.Faulted) && primary.PeerOf(copy.Node) is { Candidate: true }
        && copy.IsSecondaryOf(primary.Term) && copy.HighestTerm <= primary.Term;

    /// <summary>Equal generations prove InSync, because a primary begins a new one before it serves degraded.</summary>
    private static bool WaitsWithSameContent(ObservedReplica primary, ObservedReplica secondary) =>
        primary is { State: ReplicaState.WaitingArbiter or ReplicaState.Fenced, Content.Length: > 0 }
        && (secondary.Content == primary.Content || secondary.Content == primary.AnnouncedContent)
        && secondary.State is ReplicaState.Prepared or ReplicaState.Running;

    /// <summary>Returns an empty name if it is unknown. The planner then places a new secondary.</summary>
    private static string FormerSecondary(VolumeInput input, ObservedReplica primary, IEnumerable<ObservedReplica> replicas) =>
        new[] { primary.PeerNode, input.Record?.Secondary, replicas.FirstOrDefault(r => r.IsSecondaryOf(primary.Term))?.Node }
            .FirstOrDefault(n => n is { Length: > 0 } && n != primary.Node && input.Replica(n) is not null
                && ReportTrust.MayBeNamed(input, n))
        ?? (input.Candidates is null ? input.Nodes.FirstOrDefault(n => n.Node != primary.Node)?.Node : null)
        ?? "";

    private static bool IsForced(VolumeInput input) =>
        input.Intent.Failover is { AcceptDataLoss: true } failover && failover.ForceUid == input.Uid
        && (input.Record is null || failover.OfTerm == input.Record.Term);

    /// <param name="isForced">Writes may be lost, so no consumer may continue.</param>
    private static VolumePlan Write(VolumeInput input, VolumeRecord rebuilt, string reason, bool isForced = false)
    {
        // An edit may have raised the term, and a term never falls.
        long term = input.Record?.Term > rebuilt.Term ? input.Record.Term + 1 : rebuilt.Term;
        ConsumerPlan recovered =
            isForced ? ConsumerPlan.None : ConsumerPlanner.Recover(input, NewestRevision(input), term, input.Replica(rebuilt.Primary));
        if (ConsumerPlanner.AwaitedCheck(input, recovered) is { } awaited)
        {
            // A running consumer stops for good if it reads a record that does not name it.
            return Wait(input, $"{reason}. The rebuild waits: {awaited}") with { Consumers = recovered };
        }

        long newest = recovered.Consumers.Select(c => c.Token).Append(NewestRevision(input)).Max();
        VolumeRecord next = rebuilt with
        {
            Term = term,
            Revision = newest + 1,
            Consumers = recovered.Consumers,
            MinSizeBytes = MinSizeBytes(input, rebuilt),
            Fill = FillPlanner.Recovered(input),

            // A term that began in a lost record may have discarded writes.
            RollbackTerm = !isForced && input.KnownRecord is { } known && known.Term == term ? known.RollbackTerm : term,
        };
        VolumeAction write = input.Record is { } record
            ? new VolumeAction.ReplaceRecord(record, next, reason)
            : new VolumeAction.CreateRecord(next);
        return Wait(input, $"{reason}. It is rebuilt: primary {next.Primary}, secondary {next.Secondary} ({next.SecondaryState})") with
        {
            Actions = [write],
        };
    }

    /// <summary>The known records, or a copy that is larger than the new primary, show that the volume has grown.</summary>
    private static long MinSizeBytes(VolumeInput input, VolumeRecord rebuilt) => Math.Max(
        Math.Max(input.Record?.MinSizeBytes ?? 0, input.NewestRecord?.MinSizeBytes ?? 0),
        input.DiskSize is { } disk && input.Replica(rebuilt.Primary)?.SizeBytes is > 0 and var own && own < disk.Bytes ? disk.Bytes : 0);

    /// <summary>A node that reports no replica may have a closed one: a switchover released it, or its pool was mounted late.</summary>
    private static VolumePlan Search(VolumeInput input, string message)
    {
        // A released primary does not open under a restored record. It reports its replica if a later term has begun.
        long begunTerm = input.Record is { } record
            && Replicas(input).Any(r => r.Term > record.Term && ReportTrust.MayBeNamed(input, r.Node))
                ? record.Term + 1
                : 1;
        VolumeAction[] finds =
        [
            .. input.Nodes.Where(n => n is { Answers: true, PoolFailingFor: null, IsOpening: false })
                .Where(n => n is { State: ReplicaState.Absent } or { State: ReplicaState.Faulted, Term: 0 })
                .Select(n => new VolumeAction.FindReplica(n.Node, begunTerm)),
        ];
        return Wait(input, message) with { Actions = finds };
    }

    private static VolumePlan Wait(VolumeInput input, string message) =>
        new(VolumeState.RecordLost, [], message, VolumePlanner.IdleRecheck)
        {
            Phase = input.Nodes.Any(n => n.Serves) ? VolumePhase.Degraded : VolumePhase.Faulted,
        };
}
