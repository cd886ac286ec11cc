using Colo.Contracts;

namespace Colo.Control;

/// <summary>Durations use this process's monotonic clock, never an agent's.</summary>
public sealed class VolumeObserver(string uid, IAgents agents, IVolumeRecordStore store, TimeProvider time)
{
    /// <summary>The limit if no record is known.</summary>
    private const long MaxWithoutRecord = 1L << 40;

    /// <summary>Failed calls are retried within this time. A longer pause does not show that the fault has lasted.</summary>
    internal static readonly TimeSpan LongestRetryPause = TimeSpan.FromSeconds(6);

    private readonly KeyedTimer<(Timed What, string Node)> timer = new(time);
    private readonly Dictionary<string, long> reportedRevisions = new(StringComparer.Ordinal);
    private (long Sequence, long Term, long At) checkpoint = (-1, -1, time.GetTimestamp());
    private VolumeRecord? lastRecord;

    private enum Timed
    {
        PoolFailing, PoolSlow, Guest, Implausible, OpenAttempts, Rejections, Faults, Absences, Unreachable,
    }

    /// <summary>The highest revision that was read, written or reported. For a confirmed record, only its own nodes count.</summary>
    public long HighestRevision => reportedRevisions.Where(r => !IsRecordConfirmed || NewestRecord!.Names(r.Key))
        .Select(r => r.Value).Append(NewestRecord?.Revision ?? 0).Max();

    /// <summary>
    /// This process has seen the recorded primary serve while neither recorded node contradicted the record. Only the control plane changes
    /// the nodes of a record, so <see cref="NewestRecord"/> names the right ones from then on, even after a restore.
    /// </summary>
    public bool IsRecordConfirmed { get; private set; }

    public VolumeRecord? NewestRecord { get; private set; }

    internal StallTimers Timers { get; } = new(time);

    public Stalls Stalls { get; private set; }

    public void Remember(VolumeRecord found)
    {
        lastRecord = found;
        NewestRecord = RecordRecovery.Overrules(NewestRecord, found) ? NewestRecord : found;
    }

    /// <summary>Failed calls count against a copy only within one outage of the primary, and while the record is readable.</summary>
    public void ForgetAttempts() =>
        timer.StopAll(key => key.What is Timed.OpenAttempts or Timed.Rejections or Timed.Faults or Timed.Absences);

    /// <summary>A released primary looks like a missing one. Only attempts to open it show the difference. Time alone does not.</summary>
    public void OpenTried(string node) => timer.Step((Timed.OpenAttempts, node), LongestRetryPause);

    public void NoteIfRejected(VolumeAction call, ActionOutcome outcome)
    {
        if (outcome.IsRejection && ActionExecutor.NodeOf(call) is { } node)
        {
            timer.Step((Timed.Rejections, node), LongestRetryPause);
        }
    }

    /// <summary>An attempt counts for the schedule, so that a failed checkpoint is not repeated in every reconcile.</summary>
    public void CheckpointTried() => checkpoint.At = time.GetTimestamp();

    /// <param name="pool">The pool of the replicas, unless an agent reports another one.</param>
    /// <param name="more">Nodes on which a replica was prepared, or that the status names.</param>
    /// <param name="poll">Call the agents instead of using their cached reports.</param>
    /// <remarks>
    /// A node that only claims to hold the volume is ignored. Otherwise a compromised agent could report a newer copy of any volume and
    /// become its primary. The exception is a record that seems lost or restored: the newest copy may be on a node that only the lost
    /// record named. <see cref="ReportTrust"/> then requires the user's consent.
    /// </remarks>
    public async Task<VolumeObservation> ObserveAsync(string pool, IEnumerable<string> more, bool poll, CancellationToken token)
    {
        long startedAt = time.GetTimestamp();
        IReadOnlyCollection<string> claimed = agents.NodesOf(uid);
        List<string> nodes = [.. (agents.NodesAreClaims ? [] : claimed).Union(more, StringComparer.Ordinal)];
        List<ObservedAgent> observed = [.. await LookAsync(nodes, poll, token)];

        // Read the record last, so that it is not older than the agents' reports.
        (VolumeRecord? current, string? fault) = await ReadRecordAsync(token);
        bool hasNewRecord = current is not null && current != lastRecord;
        if (current is not null)
        {
            string[] recorded = [current.Primary, .. current.Secondaries.Select(copy => copy.Node)];
            List<string> named = [.. recorded.Except(nodes, StringComparer.Ordinal)];
            observed.AddRange(named.Count > 0 ? await LookAsync(named, poll, token) : []);
            Remember(current);
        }

        observed = [.. observed.Select(RejectImplausible)];
        RememberRevisions(observed);
        string[] unheard = [.. claimed.Except(observed.Select(s => s.Node), StringComparer.Ordinal)];
        if (unheard.Length > 0 && fault is null && current is null && nodes.Count == 0 && NewestRecord is null)
        {
            fault = $"there is none, and {string.Join(", ", unheard)} reports a copy of the volume. "
                + "An administrator must decide whether to trust that copy";
        }
        else if (unheard.Length > 0 && fault is null && poll && IsInDoubt(current, observed))
        {
            observed.AddRange((await LookAsync(unheard, poll, token)).Select(RejectImplausible));
            RememberRevisions(observed);
        }
        else if (unheard.Length > 0 && current is not null)
        {
            // The record may be from before a move. Only cached reports are used, so that a stranger cannot delay the reconcile.
            ObservedAgent? primary = observed.Find(s => s.Node == current.Primary);
            observed.AddRange(
                (await LookAsync(unheard, poll: false, token)).Select(RejectImplausible)
                .Where(s => IsAhead(s, current, primary) || IsOfOtherRecord(s, current)));
            RememberRevisions(observed);
        }

        bool hasWaitingCopy = observed.Any(
            s => current?.Names(s.Node) == true && s is { Answers: true, Volume: { MayMissWrites: true } or { InterruptedFlush: true } });
        ObservedReplica[] replicas =
        [
            .. observed.Select(s => ToReplica(s, pool) with
            {
                SinceGuest = SinceGuest(s), RejectingFor = timer.Sum((Timed.Rejections, s.Node)), FaultedFor = FaultedFor(s),
                AwaitedFor = AwaitedFor(s, hasWaitingCopy),
            }),
        ];
        IsRecordConfirmed |= current is not null && current == NewestRecord
            && replicas.Any(r => r.Node == current.Primary && r.IsPrimaryOf(current.Term) && r.Serves)
            && !replicas.Any(r => current.Names(r.Node) && ReportTrust.Contradicts(r, current));
        bool isInDoubt = IsInDoubt(current, observed.Where(a => !IsRecordConfirmed || NewestRecord!.Names(a.Node)))
            || current != NewestRecord;
        timer.StopAll(key => key.What == Timed.Unreachable && (isInDoubt || !current!.ReplicatesTo(key.Node)));
        replicas = [.. replicas.Select(r => r with { UnreachableFor = timer.Measure((Timed.Unreachable, r.Node), !r.Answers) })];
        Stalls = Timers.Update(isInDoubt ? null : current, isLost: isInDoubt && fault is null, replicas);
        return new(current, fault, replicas, observed.ToDictionary(s => s.Node, StringComparer.Ordinal))
        {
            Fronts = await LookAtFrontsAsync(token),
            StartedAt = startedAt,
            HasNewRecord = hasNewRecord,
        };
    }

    /// <summary>Observes the node that a call waits for, and the other nodes of the volume.</summary>
    public async Task<IReadOnlyList<ObservedReplica>> ObserveDuringCallAsync(
        string node, string pool, VolumeObservation seen, CancellationToken token)
    {
        IReadOnlyList<ObservedAgent> now = await agents.LookAsync(uid, [.. seen.Agents.Keys.Union([node], StringComparer.Ordinal)], token);
        return [.. now.Select(agent => ToReplica(agent, pool))];
    }

    /// <summary>True if the record is gone, or older than a revision that was seen. False if it cannot be read.</summary>
    internal async Task<bool> IsRecordOlderAsync(long reportedRevision, CancellationToken token) =>
        await ReadRecordAsync(token) is (var record, null)
        && (record is null || record.Revision < Math.Max(reportedRevision, NewestRecord?.Revision ?? 0));

    /// <summary>Never polls. A poll could overtake the stream, and a node without a replica would not answer it.</summary>
    private async Task<IReadOnlyList<ObservedFront>> LookAtFrontsAsync(CancellationToken token)
    {
        string[] nodes = [.. agents.NodesWithFrontOf(uid).Union(NewestRecord?.Consumers.Select(c => c.Node) ?? [], StringComparer.Ordinal)];
        return nodes.Length == 0
            ? []
            : [.. (await agents.LookAsync(uid, nodes, token))
                .Select(a => new ObservedFront(a.Node, a.SilentFor, a.Front?.Access, a.Front?.Token ?? 0))];
    }

    /// <summary>True if the copy may be newer than the recorded primary, or if that primary reports no content.</summary>
    private static bool IsAhead(ObservedAgent agent, VolumeRecord record, ObservedAgent? primary) =>
        agent.Volume is { } volume && volume.RecordId == record.RecordId
        && (volume.RecordRevision > record.Revision || volume.Term > record.Term
            || primary is not { Answers: true, Volume: { Content.Length: > 0 } served }
            || !Rebuild.Descends(
                ObservedReplica.Reported(primary.Node, served, default), ObservedReplica.Reported(agent.Node, volume, default)));

    /// <summary>The volume was placed again after a restore from before its first record.</summary>
    private bool IsOfOtherRecord(ObservedAgent agent, VolumeRecord record) =>
        IsRecordConfirmed && record.RecordId.Length > 0 && agent.Volume is { RecordId.Length: > 0 } volume
        && volume.RecordId != record.RecordId;

    /// <summary>An agent that reports an impossible term or revision counts as unreachable.</summary>
    private ObservedAgent RejectImplausible(ObservedAgent agent)
    {
        (long terms, long revisions) = NewestRecord is { } known
            ? (known.Term + ReportTrust.MaxTermsAhead, known.Revision + ReportTrust.MaxRevisionsAhead)
            : (MaxWithoutRecord, MaxWithoutRecord);
        if (agent.Volume is not { } volume || (Math.Max(volume.Term, volume.HighestTerm) <= terms && volume.RecordRevision <= revisions))
        {
            timer.Stop((Timed.Implausible, agent.Node));
            return agent;
        }

        TimeSpan since = timer.Measure((Timed.Implausible, agent.Node), holds: true);
        return new(agent.Node, since > TimeSpan.Zero ? since : TimeSpan.FromTicks(1), agent.LastSeen, agent.Status, null);
    }

    private void RememberRevisions(IEnumerable<ObservedAgent> observed)
    {
        foreach (ObservedAgent agent in observed)
        {
            reportedRevisions[agent.Node] = Math.Max(reportedRevisions.GetValueOrDefault(agent.Node), agent.Volume?.RecordRevision ?? 0);
        }
    }

    /// <summary>True if the record is missing, is older than one seen before, or has a different ID than the replicas store.</summary>
    private bool IsInDoubt(VolumeRecord? current, IEnumerable<ObservedAgent> observed) =>
        current is null || current.Revision < HighestRevision
        || observed.Any(s => current.Names(s.Node) && s.Volume?.Term > current.Term)
        || observed.Any(
            s => s.Volume is { RecordId.Length: > 0 } volume && current.RecordId.Length > 0 && volume.RecordId != current.RecordId);

    private Task<IReadOnlyList<ObservedAgent>> LookAsync(IReadOnlyCollection<string> nodes, bool poll, CancellationToken token) =>
        poll ? agents.PollAsync(uid, nodes, token) : agents.LookAsync(uid, nodes, token);

    private ObservedReplica ToReplica(ObservedAgent agent, string pool)
    {
        if (!agent.Answers || agent.Volume is not null)
        {
            timer.Stop((Timed.OpenAttempts, agent.Node));
        }

        if (!agent.Answers)
        {
            return new ObservedReplica(agent.Node, agent.SilentFor) { StoppedGracefully = agent.WasStopping, LastSeen = agent.LastSeen };
        }

        ObservedReplica view = agent.Volume is null
            ? new ObservedReplica(agent.Node, TimeSpan.Zero) { MissingFor = timer.Sum((Timed.OpenAttempts, agent.Node)) }
            : ObservedReplica.Reported(agent.Node, agent.Volume, SinceCheckpoint(agent.Volume)) with { AnswersFor = agent.AnswersFor };
        string own = view.Pool is { Length: > 0 } made ? made : pool;
        PoolStatus? probed = agent.Status?.Pools.FirstOrDefault(p => p.Name == own);
        view = view with { IsPoolSlow = IsPoolSlow(agent.Node, probed), HasPoolError = probed is { Healthy: false, TimedOut: false } };
        view = view with { IsStopping = agent.Status is { Stopping: true }, IsAgentOutdated = agent.Status is { IsOutdated: true } };
        if (probed is not { Healthy: false } failing)
        {
            timer.Stop((Timed.PoolFailing, agent.Node));
            return probed is { MaxFileBytes: > 0 } ? view with { MaxSizeBytes = MaxSizeIn(probed, view.SizeBytes) } : view;
        }

        return view with { PoolFailingFor = timer.Measure((Timed.PoolFailing, agent.Node), holds: true), PoolFault = failing.Message };
    }

    private TimeSpan FaultedFor(ObservedAgent agent)
    {
        if (agent.Volume is { State: ReplicaState.Faulted, Opening: false })
        {
            timer.Step((Timed.Faults, agent.Node), LongestRetryPause);
        }

        return timer.Sum((Timed.Faults, agent.Node));
    }

    /// <summary>An outage of both nodes does not count, because they return from it seconds apart.</summary>
    private TimeSpan AwaitedFor(ObservedAgent agent, bool hasWaitingCopy)
    {
        if (agent.Answers && timer.Elapsed((Timed.PoolFailing, agent.Node)) is null)
        {
            timer.Stop((Timed.Absences, agent.Node));
        }
        else if (hasWaitingCopy)
        {
            timer.Step((Timed.Absences, agent.Node), LongestRetryPause);
        }

        return timer.Sum((Timed.Absences, agent.Node));
    }

    private TimeSpan? SinceGuest(ObservedAgent agent)
    {
        if (agent is { Answers: true, Status: { } status } && status.GuestVolumes.Contains(uid))
        {
            timer.Start((Timed.Guest, agent.Node));
        }

        return timer.Elapsed((Timed.Guest, agent.Node));
    }

    /// <summary>Stays true for a while after a stall, so that a replica whose calls have timed out can be reopened.</summary>
    private bool IsPoolSlow(string node, PoolStatus? probed)
    {
        if (probed is { TimedOut: true })
        {
            timer.Start((Timed.PoolSlow, node));
        }

        return timer.Elapsed((Timed.PoolSlow, node)) < Failover.ShortWait;
    }

    private static long MaxSizeIn(PoolStatus pool, long sizeBytes) => Math.Min(
        pool.MaxFileBytes,
        sizeBytes + Math.Clamp(pool.RoomAfter(pool.ProvisionedBytes), 0, VolumeRules.MaxSizeBytes));

    private TimeSpan SinceCheckpoint(VolumeStatus status)
    {
        if (status.Role == Role.Primary && (status.CheckpointSequence, status.Term) != (checkpoint.Sequence, checkpoint.Term))
        {
            checkpoint = (status.CheckpointSequence, status.Term, time.GetTimestamp());
        }

        return time.GetElapsedTime(checkpoint.At);
    }

    private async Task<(VolumeRecord? Record, string? Fault)> ReadRecordAsync(CancellationToken token)
    {
        try
        {
            return (await store.ReadAsync(token), null);
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            return (null, e.Message);
        }
    }
}
