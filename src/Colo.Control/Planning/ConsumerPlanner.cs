using Colo.Contracts;

namespace Colo.Control;

/// <param name="IsLost">The node or its kubelet is unreachable, and may still use the volume. Otherwise it has released the volume.</param>
public sealed record Revocation(string Node, bool IsLost);

/// <summary>The decision about the consumers of a volume. It is independent of the state of the replicas.</summary>
public sealed record ConsumerPlan
{
    public static readonly ConsumerPlan None = new();

    /// <summary>The record's consumers after the change.</summary>
    public IReadOnlyList<VolumeConsumer> Consumers { get; init; } = [];

    /// <summary>Null: the record stays as it is.</summary>
    public VolumeAction.ReplaceRecord? Change { get; init; }

    public VolumeConsumer? Granted { get; init; }

    public IReadOnlyList<Revocation> Revoked { get; init; } = [];

    public IReadOnlyList<WaitingConsumer> Waiting { get; init; } = [];

    /// <summary>The nodes whose <see cref="PodCheck"/> the decision needs. The caller starts or refreshes these checks.</summary>
    public IReadOnlyList<string> PodsToCheck { get; init; } = [];

    /// <summary>The silent consumers. They may stay silent for days, so the caller checks their pods less often.</summary>
    public IReadOnlyList<string> PodsToWatch { get; init; } = [];
}

/// <summary>
/// Decides which nodes may use a volume. The primary enforces the record, so a wrong revocation stops a pod but never allows two writers.
/// </summary>
public static class ConsumerPlanner
{
    /// <summary>The duration of an agent's Lease. A consumer whose pod and kubelet are gone is lost after this much silence.</summary>
    public static readonly TimeSpan LostIfAbandoned = TimeSpan.FromSeconds(3);

    /// <summary>While its agent restarts, the pod may be running, or may have ended and left writes in the page cache.</summary>
    public static readonly TimeSpan LostOtherwise = Failover.RestartTimeout;

    /// <summary>
    /// How long the rebuild of a record repeats a pod check that fails. The volume cannot fail over meanwhile. After that the node loses
    /// its grant, because its claim may be false, or may have been revoked.
    /// </summary>
    private static readonly TimeSpan FailedCheckTimeout = TimeSpan.FromMinutes(1);

    /// <summary>Keeps the status small, however many nodes wait.</summary>
    private const int MaxWaiting = 8;

    /// <summary>Grants at most one node, because its token is the revision of the change.</summary>
    internal static ConsumerPlan Plan(VolumeInput input)
    {
        if (input.KnownRecord is not { } record)
        {
            return ConsumerPlan.None;
        }

        List<VolumeConsumer> kept = [.. record.Consumers.Where(c => MayBeInUse(input, c))];
        ObservedFront[] requests =
        [
            .. input.Fronts.Where(f => f is { Access: not null, Token: 0 } && !kept.Any(c => c.Node == f.Node))
                .OrderBy(f => f.Node, StringComparer.Ordinal),
        ];
        string[] users = [.. kept.Select(c => c.Node)];
        ConsumerPlan plan = input.Intent.Delete ? ForDeletion(input, record, kept, requests) : ForRequests(input, record, kept, requests);
        plan = plan with
        {
            PodsToCheck = input.Intent.Delete ? users : requests.Length == 0 ? [] : [.. requests.Select(r => r.Node), .. users],
            PodsToWatch = [.. users.Where(n => !FrontOn(input, n).Answers)],
            Revoked = [.. record.Consumers.Except(plan.Consumers).Select(c => new Revocation(c.Node, IsLost: kept.Contains(c)))],
            Waiting = [.. plan.Waiting.Take(MaxWaiting)],
        };
        return (plan.Granted is not null || plan.Revoked.Count > 0) && MayChange(input, record)
            ? plan with { Change = new(record, record with { Consumers = plan.Consumers }, Describe(plan.Consumers)) }
            : plan with { Granted = null, Revoked = [] };
    }

    /// <summary>
    /// The consumers of a rebuilt record. A front with a token above the known record's revision got its grant from the lost record. The
    /// highest token wins, because a successor always has a higher one than the consumer that it replaced.
    /// </summary>
    /// <param name="newestRevision">The highest revision that was seen. The known record is complete if it has this revision.</param>
    /// <param name="term">The term of the rebuilt record.</param>
    /// <param name="primary">The primary of the rebuilt record.</param>
    internal static ConsumerPlan Recover(VolumeInput input, long newestRevision, long term, ObservedReplica? primary)
    {
        VolumeRecord? known = input.KnownRecord;
        long knownRevision = known?.Revision ?? 0;
        long revokedBelow = primary?.RevokedBelow ?? 0;
        VolumeConsumer[] later =
        [
            .. input.Fronts.Where(f => f.Access is not null && f.Token > knownRevision && f.Token >= revokedBelow)
                .Where(f => f.Token <= newestRevision + ReportTrust.MaxRevisionsAhead)
                .Select(f => new VolumeConsumer(f.Node, f.Token, f.Access!.Value)),
        ];
        VolumeConsumer[] recorded = [.. known?.Consumers.Where(c => c.Token >= revokedBelow && MayBeInUse(input, c)) ?? []];

        // The lost record may have revoked these. A failover that discards writes revokes all consumers.
        VolumeConsumer[] doubtful = [.. recorded.Where(c => knownRevision < newestRevision && !FrontOn(input, c.Node).Answers)];
        VolumeConsumer[] toCheck = [.. later, .. doubtful.Where(_ => known!.Term == term)];
        List<VolumeConsumer> consumers = [];
        foreach (VolumeConsumer candidate in recorded.Except(doubtful).Concat(toCheck.Where(c => HasPod(input, c.Node) == true))
            .OrderByDescending(c => c.Token).ThenBy(c => c.Node, StringComparer.Ordinal))
        {
            if (Fits(consumers, candidate.Access) && !consumers.Any(c => c.Token == candidate.Token || c.Node == candidate.Node))
            {
                consumers.Insert(0, candidate);
            }
        }

        return new() { Consumers = consumers, PodsToCheck = [.. toCheck.Select(c => c.Node)] };
    }

    /// <summary>The nodes that report a grant which only a lost record had. The rebuild decides about them.</summary>
    internal static IEnumerable<string> OfLostRecord(VolumeInput input) =>
        input.Intent.Delete && input.Nodes.Any(n => n.State != ReplicaState.Absent)
        && RecordRecovery.ReasonFor(input) is not null
            ? input.Fronts.Where(f => f.Access is not null && f.Token > (input.KnownRecord?.Revision ?? 0)).Select(f => f.Node)
            : [];

    /// <summary>Returns why the result of <see cref="Recover"/> must not be written yet, or null.</summary>
    internal static string? AwaitedCheck(VolumeInput input, ConsumerPlan recovered) =>
        recovered.PodsToCheck.Any(n => !input.Pods.ContainsKey(n)) ? "the pods of its consumers are being checked"
        : input.Stalls.RecordLost < FailedCheckTimeout && recovered.PodsToCheck.FirstOrDefault(n => HasPod(input, n) is null) is { } node
            ? $"waiting for the check of {node}: {input.Pods[node].Reason}"
        : null;

    private static ConsumerPlan ForRequests(VolumeInput input, VolumeRecord record, List<VolumeConsumer> kept, ObservedFront[] requests)
    {
        // A dead node must not block clones and guests, or a pod on the node that shares the volume. None of them makes a request.
        kept = [.. kept.Where(c => FrontOn(input, c.Node).Answers || !IsLost(input, c, TimeSpan.MaxValue))];
        VolumeConsumer? granted = null;
        List<WaitingConsumer> waiting = [];
        foreach (ObservedFront request in requests)
        {
            ConsumerAccess access = request.Access!.Value;
            if (!input.Pods.TryGetValue(request.Node, out PodCheck? pod))
            {
                continue;
            }

            List<VolumeConsumer> others = [.. kept.Where(c => !IsLost(input, c, LostOtherwise))];
            if (pod.HasPod != true || input.SiteHold is not null)
            {
                string reason = input.SiteHold ?? pod.Reason;
                waiting.Add(new() { Node = request.Node, Message = $"{request.Node} may not use the volume: {reason}" });
            }
            else if (!Fits(others, access))
            {
                waiting.Add(new() { Node = request.Node, Message = $"{request.Node} waits: {Obstacle(input, others, access)}" });
            }
            else if (others.FirstOrDefault(c => !FrontOn(input, c.Node).Answers || HasPod(input, c.Node) != true) is { } doubtful)
            {
                // The new pod may replace one that was deleted by force and still runs. Two such pods must not write side by side.
                waiting.Add(new()
                {
                    Node = request.Node,
                    Message = $"{request.Node} waits: it can share the volume only while {doubtful.Node} answers and has a pod for it",
                });
            }
            else if (granted is null)
            {
                granted = new(request.Node, record.Revision + 1, access);
                kept = [.. others, granted];
            }
        }

        return new() { Consumers = kept, Granted = granted, Waiting = waiting };
    }

    private static ConsumerPlan ForDeletion(VolumeInput input, VolumeRecord record, List<VolumeConsumer> kept, ObservedFront[] requests)
    {
        // Without a replica, a consumer waits forever to flush, and so never releases the volume.
        TimeSpan grace = input.DeadNodeGrace ?? TimeSpan.MaxValue;
        bool areReplicasLost = record.Secondaries.All(copy => input.Replica(copy.Node)?.SilentFor >= grace)
            && input.Replica(record.Primary) is { Answers: false } primary && primary.SilentFor >= grace;
        return new()
        {
            Consumers = areReplicasLost ? [] : [.. kept.Where(c => !IsLost(input, c, grace))],
            Waiting =
            [
                .. requests.Select(
                    r => new WaitingConsumer { Node = r.Node, Message = $"{r.Node} may not use the volume: it is being deleted" }),
            ],
        };
    }

    /// <summary>
    /// A restored record is recognized by its low revision. So the revision must not rise before the primary has had a chance to report a
    /// higher one.
    /// </summary>
    private static bool MayChange(VolumeInput input, VolumeRecord record) =>
        record == input.Record && RecordRecovery.ReasonFor(input) is null
        && (input.IsRecordConfirmed || input.Replica(record.Primary) is { Answers: true });

    /// <summary>Only a reachable agent can release a volume. Silence proves nothing.</summary>
    private static bool MayBeInUse(VolumeInput input, VolumeConsumer consumer) =>
        FrontOn(input, consumer.Node) is var front && (!front.Answers || front.Uses(consumer));

    /// <summary>An agent that only renews its Lease cannot report a release. It keeps the volume while its node has a pod for it.</summary>
    private static bool IsLost(VolumeInput input, VolumeConsumer consumer, TimeSpan timeout) =>
        FrontOn(input, consumer.Node) is { Answers: false, SilentFor: var silent } front
            ? silent >= timeout || front.UnusedFor >= timeout || (silent >= LostIfAbandoned && IsAbandoned(input, consumer.Node))
            : IsAbandoned(input, consumer.Node);

    private static bool IsAbandoned(VolumeInput input, string node) => input.Pods.GetValueOrDefault(node) is { IsAbandoned: true };

    private static bool Fits(List<VolumeConsumer> consumers, ConsumerAccess access) =>
        consumers.Count == 0
        || (access == ConsumerAccess.Shared && consumers.Count < VolumeRecord.MaxConsumers && consumers.All(c => c.Access == access));

    private static string Obstacle(VolumeInput input, List<VolumeConsumer> consumers, ConsumerAccess access)
    {
        string users = string.Join(" and ", consumers.Select(c => c.Node));
        string rule = access == ConsumerAccess.Shared && consumers.All(c => c.Access == access)
            ? $"at most {VolumeRecord.MaxConsumers} nodes can share it"
            : "only one node can use it at a time";
        return $"the volume is in use on {users}, and {rule}. "
            + (consumers.FirstOrDefault(c => !FrontOn(input, c.Node).Answers) is { } silent
                ? $"The agent of {silent.Node} does not answer. It loses the volume after {LostOtherwise.TotalSeconds:0} s, "
                    + "unless it renews its Lease and its pod exists"
                : "Stop the pod that uses it there");
    }

    private static string Describe(IReadOnlyList<VolumeConsumer> consumers) =>
        consumers.Count == 0 ? "no consumer" : "consumers: " + string.Join(", ", consumers.Select(c => $"{c.Node} with token {c.Token}"));

    private static bool? HasPod(VolumeInput input, string node) => input.Pods.GetValueOrDefault(node)?.HasPod;

    /// <summary>A node that was not observed has just become silent.</summary>
    private static ObservedFront FrontOn(VolumeInput input, string node) =>
        input.Fronts.FirstOrDefault(f => f.Node == node) ?? new(node, TimeSpan.FromTicks(1));
}
