using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;

namespace Colo.Operator.Snapshots;

/// <summary>Answers the annotation colo.dev/revert by the <see cref="RevertRules"/>. Each reconcile takes the next step.</summary>
internal sealed class SnapshotReverts(
    SnapshotWatch watch, SnapshotVolumes volumes, VolumeUsers users, SnapshotCutter cutter, TimeProvider time)
{
    private const int LongestName = 63;

    private sealed record Member(RevertedVolume State, SnapshotVolume Volume, ObjectKey SafetyKey);

    /// <summary>The value of the annotation, unless the status answers it.</summary>
    public static string? RequestOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.RevertAnnotation) is { } request
        && request != snapshot.Value.Status?.LastRevert?.RequestedAt ? request : null;

    /// <returns>Null if there is no request, or while it waits for the snapshots of the present content.</returns>
    public async Task<RevertStatus?> AnswerAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotVolume? volume, CancellationToken token)
    {
        if (RequestOf(snapshot) is not { } request)
        {
            return null;
        }

        if (volume is null || snapshot.RecordedId() is null)
        {
            return Answer(false, volume is null ? "the snapshot has no volume. Restore it to a new one" : "the snapshot is not taken yet");
        }

        Member[] members = await ReadAsync(snapshot, request, token);
        try
        {
            try
            {
                return await BeginAsync(snapshot, request, members, token) ? Answer(true, RevertRules.Describe(StatesOf(members))) : null;
            }
            catch (SnapshotException e) when (!MayPass(e))
            {
                return Answer(false, e.Message + await UndoAsync(snapshot, await ReadAsync(snapshot, request, token), token));
            }
        }
        catch (SnapshotException e) when (MayPass(e))
        {
            // The write of a record may have been applied. The next reconcile finds out.
            return null;
        }

        RevertStatus Answer(bool done, string message) => new() { RequestedAt = request, Done = done, Message = message };
    }

    private static bool MayPass(SnapshotException e) => e.InnerException is not null || e.Reason == SnapshotRefusal.RecordChanged;

    private static string IdOf(Resource<ReplicatedVolumeSnapshot> snapshot, string request) => VolumeFill.IdOf(snapshot.Uid, request)[..8];

    private static RevertPlan? PlanOf(Resource<ReplicatedVolumeSnapshot> snapshot, string request) =>
        RevertPlan.Of(snapshot) is { } plan && plan.Id == IdOf(snapshot, request) ? plan : null;

    /// <summary>The snapshot with the request comes first. Once its volume is marked, that keeps the object, and so the plan.</summary>
    private async Task<Member[]> ReadAsync(Resource<ReplicatedVolumeSnapshot> snapshot, string request, CancellationToken token)
    {
        bool isOfGroup = RevertRules.SizeOf(snapshot.Value, request) > 1;
        IEnumerable<Resource<ReplicatedVolumeSnapshot>> others = isOfGroup && snapshot.Value.Spec.Group is { } group
            ? watch.OfGroup(new(snapshot.Key.Namespace, group))
                .Where(other => other.Uid != snapshot.Uid && other.Value.Status?.Time == snapshot.Value.Status?.Time)
                .OrderBy(other => other.Key.Name, StringComparer.Ordinal)
            : [];
        List<Member> members = [];
        foreach (Resource<ReplicatedVolumeSnapshot> target in others.Prepend(snapshot))
        {
            if (target.RecordedId() is null || target.KeyOfVolume() is not { } key || volumes.Find(key) is not { } volume)
            {
                continue;
            }

            string suffix = $"-{RevertRules.SafetyName}-{IdOf(target, request)}";
            ObjectKey safetyKey = new(key.Namespace, key.Name[..Math.Min(key.Name.Length, LongestName - suffix.Length)] + suffix);
            Resource<ReplicatedVolumeSnapshot>? safety = await watch.Client.FindAsync(safetyKey, token);
            RevertedVolume state = new(target.Value, await volume.Record.ReadAsync(token))
            {
                Safety = safety?.Value,
                Obstacle = safety is null ? null : cutter.ObstacleOf(safety),
            };
            string? stored = safety?.AnnotatedWith(ReplicatedVolumeSnapshot.SafetyAnnotation);
            long round = long.TryParse(stored, CultureInfo.InvariantCulture, out long saved) ? saved
                : PlanOf(snapshot, request)?.Rounds.GetValueOrDefault(key.Name) ?? state.Round;
            members.Add(new(state with { Round = round }, volume, safetyKey));
        }

        return [.. members.DistinctBy(member => member.State.Name, StringComparer.Ordinal)];
    }

    /// <returns>True once all records are marked.</returns>
    private async Task<bool> BeginAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, string request, Member[] members, CancellationToken token)
    {
        RevertedVolume[] states = StatesOf(members);
        if (RevertRules.Refusal(snapshot.Value, request, states, time.GetUtcNow()) is { } refusal)
        {
            throw Refused(refusal);
        }

        Member[] open = [.. members.Where(member => !member.State.IsMarked)];
        await MarkAsync(checksOnly: true);
        Member[] toSave = [.. members.Where(member => member.State.NeedsSafety)];
        if (toSave.Any(member => member.State.Safety?.RecordedId() is null))
        {
            bool isGroup = toSave.Length > 1 && toSave.All(member => member.State.Safety?.RecordedId() is null);
            string? group = isGroup ? $"{RevertRules.SafetyName}-{IdOf(snapshot, request)}" : null;
            foreach (Member member in toSave.Where(member => member.State.Safety is null))
            {
                await CreateSafetyAsync(member, group, toSave.Length, token);
            }

            return false;
        }

        // The reconciles of the volumes read the plan from the cache.
        if (members.Length > 1 && open.Length > 0 && (watch.Get(snapshot.Key) is not { } cached || PlanOf(cached, request) is null))
        {
            RevertPlan plan = new(IdOf(snapshot, request), states.ToDictionary(m => m.Name, m => m.Round, StringComparer.Ordinal));
            await StoreAsync(snapshot, plan, token);
            return false;
        }

        await MarkAsync(checksOnly: false);
        return true;

        async Task MarkAsync(bool checksOnly)
        {
            foreach ((RevertedVolume state, SnapshotVolume volume, _) in open)
            {
                try
                {
                    SnapshotReconciler.RequireUnused(users.Of(volume.Volume.Key));
                    await volume.Reconciler.BeginRevertAsync(state.Target.RecordedId()!, checksOnly, token);
                }
                catch (SnapshotException e) when (members.Length > 1 && !MayPass(e))
                {
                    throw Refused($"{state.Name}: {e.Message}");
                }
            }
        }
    }

    /// <summary>A snapshot of the present content stays once it is taken, because a revert may rely on it.</summary>
    /// <returns>The end of the refusal's message.</returns>
    private async Task<string?> UndoAsync(Resource<ReplicatedVolumeSnapshot> snapshot, Member[] members, CancellationToken token)
    {
        foreach ((RevertedVolume state, SnapshotVolume volume, ObjectKey safetyKey) in members)
        {
            if (state.Safety is { Metadata.DeletionTimestamp: null, Spec.Volume: not null } safety && safety.RecordedId() is null)
            {
                await watch.Client.DeleteAsync(safetyKey, safety.Metadata.Uid, token);
            }

            if (state.UndoneBy is { } former)
            {
                await volume.Reconciler.UndoRevertAsync(state.Round, former, token);
            }
        }

        string? held = RevertRules.NotUndone(StatesOf(members));
        if (members.Length > 1 && held is null && RevertPlan.Of(snapshot) is not null)
        {
            await StoreAsync(snapshot, plan: null, token);
        }

        return held;
    }

    private static RevertedVolume[] StatesOf(Member[] members) => Array.ConvertAll(members, member => member.State);

    private async Task CreateSafetyAsync(Member member, string? group, int groupSize, CancellationToken token)
    {
        ObjectKey key = member.SafetyKey;
        ReplicatedVolumeSnapshot safety = new()
        {
            Metadata = new()
            {
                Namespace = key.Namespace,
                Name = key.Name,
                Annotations = new Dictionary<string, string> { [ReplicatedVolumeSnapshot.SafetyAnnotation] = $"{member.State.Round}" },
            },
            Spec = new() { Volume = member.State.Name, Group = group, GroupSize = group is null ? 1 : groupSize },
        };
        try
        {
            await watch.Client.CreateAsync(key.Namespace, JsonSerializer.SerializeToNode(safety, VolumeDocument.JsonOptions)!, token);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Forbidden or ApiErrorKind.Invalid)
        {
            throw Refused($"{RevertRules.NotSaved}: {e.Message}");
        }
    }

    private Task<Resource<ReplicatedVolumeSnapshot>> StoreAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, RevertPlan? plan, CancellationToken token)
    {
        JsonObject annotations = new() { [RevertPlan.Annotation] = plan?.Format() };
        JsonObject metadata = new() { ["uid"] = snapshot.Uid, ["annotations"] = annotations };
        return watch.Client.MergePatchAsync(snapshot.Key, new JsonObject { ["metadata"] = metadata }, subresource: null, token);
    }

    private static SnapshotException Refused(string message) => new(EventReason.RevertRefused, message);
}
