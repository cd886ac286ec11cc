using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Snapshots;

/// <summary>Takes the snapshots that have no ID, and records their IDs. <see cref="SnapshotWorker"/> writes the status.</summary>
internal sealed class SnapshotCutter(
    IKubernetes api, SnapshotQueues queues, SnapshotVolumes volumes, EventRecorder events, OperatorOptions options, TimeProvider time,
    ISnapshotVms? vms = null) : IReconciler
{
    private static readonly TimeSpan TurnRecheck = TimeSpan.FromMilliseconds(500);

    private readonly ResourceClient<ReplicatedVolumeSnapshot> objects = new(api, SnapshotWatch.Type, time);
    private readonly FinalizerPatcher<ReplicatedVolumeSnapshot> finalizers = new(api, SnapshotWatch.Type, time);
    private readonly ConcurrentDictionary<ObjectKey, Wait> waits = new();
    private readonly ConcurrentDictionary<ObjectKey, bool> running = new();

    /// <summary>The namespaces that wait for a freeze. That can take long, so each gets only one worker for it.</summary>
    private readonly ConcurrentDictionary<string, bool> freezing = new(StringComparer.Ordinal);

    private sealed record Wait(SnapshotObstacle Obstacle, IReadOnlyList<string> Uids, int Attempts);

    public SnapshotObstacle? ObstacleOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        waits.GetValueOrDefault(SnapshotQueues.CutKeyOf(snapshot)) is { } wait && wait.Uids.Contains(snapshot.Uid, StringComparer.Ordinal)
            ? wait.Obstacle
            : null;

    /// <summary>If its object went now, the cut would leave an orphan. A later cut sees that the object is deleted.</summary>
    public bool MayBeCutting(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.RecordedId() is null && running.ContainsKey(SnapshotQueues.CutKeyOf(snapshot));

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        running[key] = true;
        try
        {
            return await ReconcileGroupAsync(key, token);
        }
        finally
        {
            running.TryRemove(key, out _);
        }
    }

    private async Task<ReconcileResult> ReconcileGroupAsync(ObjectKey key, CancellationToken token)
    {
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> group = queues.OfCutKey(key);
        CutPlan plan = CutPlan.Of(group);
        if (plan is { Members.Count: > 0, Obstacle: null })
        {
            // The cache may not show yet what the last reconcile has recorded.
            plan = CutPlan.Of([.. (await Task.WhenAll(group.Select(member => ReadAsync(member, token)))).SelectMany(found => found)]);
        }

        if (plan.Obstacle is { } obstacle)
        {
            Postpone(key, plan, obstacle);
            return ReconcileResult.Done;
        }

        string? freezer = plan.Members is [var first, ..] && MayFreeze(first.Value.Spec)
            ? DriverMarks.ClaimNamespaceOf(first, options.Namespace) ?? key.Namespace
            : null;
        if (freezer is not null && !freezing.TryAdd(freezer, true))
        {
            return ReconcileResult.After(TurnRecheck);
        }

        try
        {
            await (plan.Members.Count > 0 ? CutAndRecordAsync(plan, token) : Task.CompletedTask);
            waits.TryRemove(key, out _);
            return ReconcileResult.Done;
        }
        catch (SnapshotException e)
        {
            return ReconcileResult.After(SnapshotWorker.RetryDelay(Postpone(key, plan, new(e.Reason, e.Message))));
        }
        finally
        {
            _ = freezer is not null && freezing.TryRemove(freezer, out _);
        }
    }

    /// <summary>The first member's write decides between attempts. If it finds another ID, its change queues the group again.</summary>
    private async Task CutAndRecordAsync(CutPlan plan, CancellationToken token)
    {
        Resource<ReplicatedVolumeSnapshot>?[] members =
            await Task.WhenAll(plan.Members.Select(member => finalizers.AddAsync(member, SnapshotObjects.Finalizer, token)));
        if (members.Any(member => member is null))
        {
            return;
        }

        Dictionary<string, string?> facts = new(plan.Facts, StringComparer.Ordinal);
        IReadOnlyDictionary<string, string> ids = plan.Ids ?? await CutAsync(plan.Members, facts, token);
        foreach (Resource<ReplicatedVolumeSnapshot>? member in members)
        {
            if (!await RecordAsync(member!, ids, facts, token))
            {
                return;
            }
        }
    }

    /// <param name="facts">Receives the annotations about the VM and the consistency.</param>
    private async Task<Dictionary<string, string>> CutAsync(
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> members, Dictionary<string, string?> facts, CancellationToken token)
    {
        SnapshotSpec spec = members[0].Value.Spec;
        SnapshotOrder[] orders = [.. members.Select(OrderOf)];
        if (spec.Vm is not null)
        {
            string definition = vms?.Describe(new(members[0].Key.Namespace, spec.Vm), members.Select(member => member.Value.Spec.Volume!))
                ?? throw new SnapshotException(SnapshotReason.VmUnusable, "spec.vm needs the chart's value vm.enabled");
            orders = [.. orders.Select(order => order with { VmDefinition = definition })];
            bool[] keeps = await Task.WhenAll(orders.Select(order => order.Volume.KeepsDefinitionsAsync(token)));
            facts[VmDefinition.Annotation] = keeps.Contains(false) ? definition : null;
        }

        IReadOnlyList<SnapshotIdentity> taken =
            await SnapshotReconciler.TakeAsync(orders, MayFreeze(spec) ? CutFrozenAsync : cut => cut(), token);
        return taken.ToDictionary(snapshot => snapshot.Owner, snapshot => snapshot.Id, StringComparer.Ordinal);

        async Task CutFrozenAsync(Func<Task> cut)
        {
            FreezePolicy policy = spec.Freeze ?? FreezePolicy.IfPossible;
            (SnapshotConsistency state, string? fault) = spec.Vm is null
                ? await SnapshotReconciler.CutFrozenAsync([.. orders.Select(order => order.Volume)], policy, cut, token)
                : await vms!.CutAsync(new(members[0].Key.Namespace, spec.Vm), policy, cut, token);
            if (fault is not null && policy == FreezePolicy.Required)
            {
                throw new SnapshotException(
                    SnapshotReason.NotFrozen,
                    $"spec.freeze is Required, but the {(spec.Vm is null ? "filesystem" : "guest")} is not frozen: {fault}");
            }

            facts[ReplicatedVolumeSnapshot.ConsistencyAnnotation] = $"{state}";
            if (fault is not null)
            {
                Report(members[0], EventType.Warning, EventReason.QuiesceFailed, $"the snapshot is only crash-consistent: {fault}");
            }
        }
    }

    private static bool MayFreeze(SnapshotSpec spec) => spec is { Vm: not null } or { Freeze: not (null or FreezePolicy.Never) };

    private SnapshotOrder OrderOf(Resource<ReplicatedVolumeSnapshot> member) => volumes.Find(member.KeyOfVolume()!.Value) is { } found
        ? new(found.Reconciler, member.Uid, found.Volume.Value.Spec.Snapshots)
        : throw new SnapshotException(SnapshotReason.VolumeMissing, $"the volume {member.KeyOfVolume()} does not exist");

    /// <returns>False if the member is gone, or has the ID of another attempt.</returns>
    private async Task<bool> RecordAsync(
        Resource<ReplicatedVolumeSnapshot> member, IReadOnlyDictionary<string, string> ids, Dictionary<string, string?> facts,
        CancellationToken token)
    {
        string id = ids[member.Uid];
        while (member.RecordedId() is null)
        {
            JsonObject annotations = new(facts.Select(fact => KeyValuePair.Create(fact.Key, (JsonNode?)fact.Value)))
            {
                [ReplicatedVolumeSnapshot.IdAnnotation] = id,
                [CutPlan.GroupIdsAnnotation] = ids.Count > 1 ? CutPlan.Format(ids) : null,
            };
            try
            {
                member = await objects.PatchMetadataIfUnchangedAsync(member, "annotations", annotations, subresource: null, token);
                Report(member, EventType.Normal, EventReason.SnapshotTaken, $"took the snapshot {id} of {member.Value.Spec.Volume}");
            }
            catch (ApiException e) when (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.NotFound)
            {
                if (await ReadAsync(member, token) is not [var latest])
                {
                    return false;
                }

                member = latest;
            }
        }

        return member.RecordedId() == id;
    }

    private async Task<Resource<ReplicatedVolumeSnapshot>[]> ReadAsync(Resource<ReplicatedVolumeSnapshot> known, CancellationToken token) =>
        await objects.FindAsync(known.Key, token) is { } found && found.Uid == known.Uid ? [found] : [];

    /// <returns>The number of attempts so far.</returns>
    private int Postpone(ObjectKey key, CutPlan plan, SnapshotObstacle obstacle)
    {
        Wait? before = waits.GetValueOrDefault(key);
        bool isRepeated = before?.Obstacle.Reason == obstacle.Reason;
        Wait now = waits[key] = new(obstacle, [.. plan.Members.Select(member => member.Uid)], isRepeated ? before!.Attempts + 1 : 1);
        foreach (Resource<ReplicatedVolumeSnapshot> member in plan.Members)
        {
            if (before?.Obstacle == obstacle && before.Uids.Contains(member.Uid, StringComparer.Ordinal))
            {
                continue;
            }

            queues.Add(member);
            if (obstacle.Reason != SnapshotReason.GroupIncomplete)
            {
                Report(member, EventType.Warning, EventReason.SnapshotWaits, obstacle.Message);
            }
        }

        return now.Attempts;
    }

    private void Report(Resource<ReplicatedVolumeSnapshot> snapshot, EventType type, string reason, string message) =>
        events.Record(SnapshotWatch.Type.ReferenceTo(snapshot), type, reason, message);
}
