using Colo.Contracts;

namespace Colo.Control;

/// <summary>One agent's latest reports. Outlives the connection, so a new address does not reset the timeout. Thread-safe.</summary>
internal sealed class AgentState(string node, TimeProvider time, ReportBytes allBytes, Action<AgentChange> changed)
{
    private readonly Lock guard = new();
    private readonly Dictionary<string, VolumeStatus> volumes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, long> announcedAt = new(StringComparer.Ordinal);
    private readonly Dictionary<string, TimeSpan> fastTimeouts = new(StringComparer.Ordinal);
    private Dictionary<string, FrontStatus> fronts = new(StringComparer.Ordinal);
    private NodeStatus? status;
    private string? address;
    private string? fault;
    private long lastHeartbeat = time.GetTimestamp();
    private long answersSince;
    private DateTimeOffset? lastSeen;
    private bool answers;
    private bool stopping;

    /// <summary>The stream is open, but its pulse is overdue. The agent then counts as silent for volumes with a fast failover.</summary>
    private bool isLate;
    private long messageCount;
    private long bytes;

    public ReportRate Rate { get; } = new(time);

    public long MessageCount
    {
        get
        {
            lock (guard)
            {
                return messageCount;
            }
        }
    }

    /// <summary>The shortest timeout of the volumes with a <see cref="FastFailover"/>, or null.</summary>
    public TimeSpan? FastTimeout
    {
        get
        {
            lock (guard)
            {
                return fastTimeouts.Count > 0 ? fastTimeouts.Values.Min() : null;
            }
        }
    }

    public ObservedAgent Look(string uid)
    {
        lock (guard)
        {
            return answers && !(isLate && fastTimeouts.ContainsKey(uid))
                ? new(node, TimeSpan.Zero, lastSeen, status, volumes.GetValueOrDefault(uid))
                {
                    Front = fronts.GetValueOrDefault(uid), AnswersFor = time.GetElapsedTime(answersSince), Address = address,
                }
                : new(node, Silence, lastSeen, status, null) { WasStopping = stopping, Address = address };
        }
    }

    public VolumeStatus? ReportOf(string uid)
    {
        lock (guard)
        {
            return volumes.GetValueOrDefault(uid);
        }
    }

    public bool HasFrontOf(string uid)
    {
        lock (guard)
        {
            return fronts.ContainsKey(uid);
        }
    }

    public AgentNode Describe()
    {
        lock (guard)
        {
            return new(node, address, answers, answers ? TimeSpan.Zero : Silence, answers ? null : fault, status, [.. volumes.Values])
            {
                AnswersFor = answers ? time.GetElapsedTime(answersSince) : TimeSpan.Zero,
                IsStopping = stopping,
            };
        }
    }

    public void SetAddress(string there)
    {
        lock (guard)
        {
            address = there;
        }
    }

    public void RecordIndirectHeartbeat(TimeSpan delay)
    {
        lock (guard)
        {
            lastHeartbeat = Math.Max(lastHeartbeat, time.GetTimestamp() - (long)(delay.TotalSeconds * time.TimestampFrequency));
        }
    }

    public void SetStopping(bool isStopping)
    {
        lock (guard)
        {
            stopping = isStopping;
        }
    }

    public void Receive()
    {
        lock (guard)
        {
            lastHeartbeat = time.GetTimestamp();
            answersSince = answers ? answersSince : lastHeartbeat;
            lastSeen = time.GetUtcNow();
            answers = true;
            messageCount++;
            SetLate(false);
        }
    }

    public void SetLate(bool late)
    {
        lock (guard)
        {
            if (isLate != late)
            {
                isLate = late;
                foreach (string uid in fastTimeouts.Keys)
                {
                    changed(new AgentChange(node, uid));
                }
            }
        }
    }

    public void Receive(NodeStatus now) => Apply(now, [], [], isInOrder: true);

    /// <exception cref="InvalidDataException">The agent reports more than <see cref="ReportLimits"/> allow.</exception>
    public void Receive(VolumeStatus now)
    {
        lock (guard)
        {
            Apply(null, [now], []);
            Announced(now.Uid);
        }
    }

    public void Forget(string uid)
    {
        lock (guard)
        {
            Apply(null, [], [uid]);
            Announced(uid);
        }
    }

    /// <param name="uid">The polled volume. Empty: all volumes, so those missing from the reply are removed.</param>
    /// <param name="polledAt">
    /// <see cref="MessageCount"/> at the start of the poll. A slow reply must not overwrite newer reports from the stream.
    /// </param>
    /// <param name="isInOrder">
    /// Fronts are taken only from reports that arrive in order. An older list would make the operator revoke a consumer that it has just
    /// granted.
    /// </param>
    public void Apply(string uid, StatusReply reply, long polledAt, bool isInOrder)
    {
        lock (guard)
        {
            bool IsCurrent(string of) => announcedAt.GetValueOrDefault(of) <= polledAt;
            HashSet<string> said = [.. reply.Volumes.Select(v => v.Uid)];
            Apply(
                reply.Node,
                [.. reply.Volumes.Where(v => IsCurrent(v.Uid))],
                [.. volumes.Keys.Where(known => (uid.Length == 0 || known == uid) && !said.Contains(known) && IsCurrent(known))],
                isInOrder);
        }
    }

    /// <summary>
    /// Applies all reports atomically, so that a reachable node never appears empty. Notifies under the lock to keep the order. Handlers
    /// must not block.
    /// </summary>
    private void Apply(
        NodeStatus? now, IReadOnlyCollection<VolumeStatus> present, IReadOnlyCollection<string> gone, bool isInOrder = false)
    {
        if (now is { Node.Length: > 0 } && !now.Node.Equals(node, StringComparison.OrdinalIgnoreCase))
        {
            // Without a certificate for each node, only this shows that another node has got the address.
            throw new InvalidDataException($"the agent of {ReportCheck.Cut(now.Node)} answers at its address");
        }

        present = [.. present.Select(ReportCheck.OrFaulted)];
        if (now is not null)
        {
            ReportCheck.Require(now);
        }

        lock (guard)
        {
            if (now is not null && now.Pools.DistinctBy(p => p.Name).Count() != now.Pools.Count)
            {
                throw new InvalidDataException("it reports two pools of one name");
            }

            if (now is not null && isInOrder)
            {
                KeepFronts(now);
            }

            if (now is not null && (status is null || ReportDiff.Differs(status, now)))
            {
                changed(new AgentChange(node, null));
            }

            status = now ?? status;
            stopping = now?.Stopping ?? stopping;
            foreach (string uid in gone)
            {
                Keep(uid, null);
                changed(new AgentChange(node, uid));
            }

            foreach (VolumeStatus volume in present)
            {
                VolumeStatus? before = Keep(volume.Uid, volume);
                if (before is null || ReportDiff.Differs(before, volume))
                {
                    changed(new AgentChange(node, volume.Uid));
                }
            }

            Receive();
        }
    }

    /// <summary>The fronts of an unreachable agent do not count, so all of them change when it is back.</summary>
    private void KeepFronts(NodeStatus now)
    {
        if (now.Fronts.Count > NodeStatus.MaxFronts)
        {
            throw new InvalidDataException($"it reports {now.Fronts.Count} fronts, and at most {NodeStatus.MaxFronts} are allowed");
        }

        Dictionary<string, FrontStatus> before = fronts;
        fronts = now.Fronts.Where(f => f.Access is ConsumerAccess.Exclusive or ConsumerAccess.Shared).DistinctBy(f => f.Uid)
            .ToDictionary(f => f.Uid, StringComparer.Ordinal);
        foreach (string uid in before.Keys.Union(fronts.Keys, StringComparer.Ordinal)
            .Where(uid => !answers || !Equals(before.GetValueOrDefault(uid), fronts.GetValueOrDefault(uid))))
        {
            changed(new AgentChange(node, uid));
        }
    }

    /// <returns>The previously cached report.</returns>
    private VolumeStatus? Keep(string uid, VolumeStatus? now)
    {
        RequireUid(uid);
        VolumeStatus? before = volumes.GetValueOrDefault(uid);
        long after = bytes + (now is null ? 0 : ReportBytes.Of(now)) - (before is null ? 0 : ReportBytes.Of(before));
        allBytes.Change(bytes, after);
        bytes = after;
        if (now is null)
        {
            volumes.Remove(uid);
        }
        else
        {
            volumes[uid] = now;
        }

        fastTimeouts.Remove(uid);
        if (now is not null && FastFailover.TimeoutOf(now) is { } timeout)
        {
            fastTimeouts[uid] = timeout;
        }

        return before;
    }

    /// <summary>A notification is needed only until earlier polls return, which takes a second. So the older half can be dropped.</summary>
    private void Announced(string uid)
    {
        announcedAt[uid] = messageCount;
        if (announcedAt.Count > 2 * ReportLimits.MaxStatuses)
        {
            foreach (string old in announcedAt.OrderBy(a => a.Value).Take(ReportLimits.MaxStatuses).Select(a => a.Key).ToArray())
            {
                announcedAt.Remove(old);
            }
        }
    }

    private static void RequireUid(string uid)
    {
        if (uid.Length is 0 or > ReportLimits.MaxUidLength)
        {
            throw new InvalidDataException($"it reports a volume whose uid has {uid.Length} characters");
        }
    }

    /// <returns>True if the agent was reachable until now, or the reason has changed.</returns>
    public bool MarkUnreachable(string reason)
    {
        lock (guard)
        {
            bool before = answers || fault != reason;
            (answers, fault) = (false, reason);
            return before;
        }
    }

    private TimeSpan Silence => time.GetElapsedTime(lastHeartbeat) is var silent && silent > TimeSpan.Zero ? silent : TimeSpan.FromTicks(1);
}
