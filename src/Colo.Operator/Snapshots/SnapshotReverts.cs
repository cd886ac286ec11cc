using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;

namespace Colo.Operator.Snapshots;

/// <summary>
/// Answers the annotation colo.dev/revert. It checks all volumes, saves their content as snapshots, and then marks their records. If a
/// volume refuses after that, the marked ones return to their saved content.
/// </summary>
internal sealed class SnapshotReverts(
    SnapshotWatch watch, SnapshotVolumes volumes, VolumeUsers users, SnapshotCutter cutter, TimeProvider time)
{
    /// <summary>
    /// Annotation on a snapshot. It holds the content that this round of the volume's fill overwrites. So a new operator knows whether
    /// the revert has begun, and never repeats it.
    /// </summary>
    public const string RoundAnnotation = "colo.dev/before-revert";

    private const int LongestName = 63;

    /// <summary>A request that returns with a backup of the cluster must not run again.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(1);

    /// <summary>One volume of a request.</summary>
    /// <param name="Safety">The snapshot of its present content, once that object exists.</param>
    /// <param name="Round">The round of its fill that this request begins.</param>
    private sealed record Member(
        Resource<ReplicatedVolumeSnapshot> Target, SnapshotVolume Volume, VolumeRecord? Record, ObjectKey SafetyKey,
        Resource<ReplicatedVolumeSnapshot>? Safety, long Round)
    {
        public string Name => Volume.Volume.Key.Name;

        public long PresentRound => Record?.Fill?.Round ?? 0;

        public bool IsMarked => PresentRound == Round && Record?.Fill?.Revert == Target.RecordedId();

        /// <summary>The content of a revert that has not ended is not worth saving.</summary>
        public bool NeedsSafety => Safety is not null || (!IsMarked && Record is not { AwaitsRevert: true });
    }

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
                return await BeginAsync(snapshot, request, members, token) ? Answer(true, Describe(members)) : null;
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

    private static int SizeOf(Resource<ReplicatedVolumeSnapshot> snapshot, string request) =>
        request.EndsWith(ReplicatedVolumeSnapshot.RevertGroupSuffix, StringComparison.Ordinal) ? snapshot.Value.Spec.GroupSize : 1;

    private static string IdOf(Resource<ReplicatedVolumeSnapshot> snapshot, string request) => VolumeFill.IdOf(snapshot.Uid, request)[..8];

    private static RevertPlan? PlanOf(Resource<ReplicatedVolumeSnapshot> snapshot, string request) =>
        RevertPlan.Of(snapshot) is { } plan && plan.Id == IdOf(snapshot, request) ? plan : null;

    /// <summary>The snapshot with the request comes first. Once its volume is marked, that keeps the object, and so the plan.</summary>
    private async Task<Member[]> ReadAsync(Resource<ReplicatedVolumeSnapshot> snapshot, string request, CancellationToken token)
    {
        IEnumerable<Resource<ReplicatedVolumeSnapshot>> others = SizeOf(snapshot, request) > 1 && snapshot.Value.Spec.Group is { } group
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

            string suffix = $"-before-revert-{IdOf(target, request)}";
            ObjectKey safetyKey = new(key.Namespace, key.Name[..Math.Min(key.Name.Length, LongestName - suffix.Length)] + suffix);
            Resource<ReplicatedVolumeSnapshot>? safety = await watch.Client.FindAsync(safetyKey, token);
            VolumeRecord? record = await volume.Record.ReadAsync(token);
            long round = long.TryParse(safety?.AnnotatedWith(RoundAnnotation), CultureInfo.InvariantCulture, out long saved) ? saved
                : PlanOf(snapshot, request)?.Rounds.GetValueOrDefault(key.Name) ?? (record?.Fill?.Round ?? 0) + 1;
            members.Add(new(target, volume, record, safetyKey, safety, round));
        }

        return [.. members.DistinctBy(member => member.Name, StringComparer.Ordinal)];
    }

    /// <returns>True once all records are marked.</returns>
    private async Task<bool> BeginAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, string request, Member[] members, CancellationToken token)
    {
        if (members.Length != SizeOf(snapshot, request))
        {
            throw Refused("some snapshots or volumes of this group are missing. Revert the others one by one");
        }

        Member[] open = [.. members.Where(member => !member.IsMarked)];
        if (open.Select(member => Refusal(request, member)).FirstOrDefault(reason => reason is not null) is { } refusal)
        {
            throw Refused(refusal);
        }

        await EachAsync(member => MarkAsync(member, checksOnly: true, token));
        Member[] toSave = [.. open.Where(member => member.NeedsSafety)];
        if (toSave.Any(member => member.Safety?.RecordedId() is null))
        {
            bool isGroup = toSave.Length > 1 && toSave.All(member => member.Safety?.RecordedId() is null);
            foreach (Member member in toSave.Where(member => member.Safety is null))
            {
                await CreateSafetyAsync(member, isGroup ? $"before-revert-{IdOf(snapshot, request)}" : null, toSave.Length, token);
            }

            return false;
        }

        // The reconciles of the volumes read the plan from the cache.
        if (members.Length > 1 && open.Length > 0 && (watch.Get(snapshot.Key) is not { } cached || PlanOf(cached, request) is null))
        {
            RevertPlan plan = new(IdOf(snapshot, request), members.ToDictionary(m => m.Name, m => m.Round, StringComparer.Ordinal));
            await StoreAsync(snapshot, plan, token);
            return false;
        }

        await EachAsync(member => MarkAsync(member, checksOnly: false, token));
        return true;

        async Task EachAsync(Func<Member, Task> step)
        {
            foreach (Member member in open)
            {
                try
                {
                    await step(member);
                }
                catch (SnapshotException e) when (members.Length > 1 && !MayPass(e))
                {
                    throw Refused($"{member.Name}: {e.Message}");
                }
            }
        }
    }

    private Task MarkAsync(Member member, bool checksOnly, CancellationToken token)
    {
        SnapshotReconciler.RequireUnused(users.Of(member.Volume.Volume.Key));
        return member.Volume.Reconciler.BeginRevertAsync(member.Target.RecordedId()!, checksOnly, token);
    }

    private string? Refusal(string request, Member member)
    {
        SnapshotObstacle? obstacle = member.Safety is null ? null : cutter.ObstacleOf(member.Safety);
        bool isTime = DateTimeOffset.TryParse(
            request.Replace(ReplicatedVolumeSnapshot.RevertGroupSuffix, "", StringComparison.Ordinal), CultureInfo.InvariantCulture,
            DateTimeStyles.AssumeUniversal, out DateTimeOffset made);
        DateTimeOffset now = time.GetUtcNow();
        bool isExpired = (now - made).Duration() > Lifetime;
        return !isTime ? $"the value of {ReplicatedVolumeSnapshot.RevertAnnotation} must be the present time in RFC 3339"
            : obstacle is not null && (isExpired || obstacle.Reason is SnapshotRefusal.LimitReached or SnapshotRefusal.NoSpace)
                ? $"the present content cannot be saved first: {obstacle.Message}"
            : isExpired ? $"expired: it was made at {made:u}, and it is {now:u} now. A revert must begin within a minute"
            : member.Target.IsBeingDeleted ? "the snapshot is being deleted"
            : member.Safety is { IsBeingDeleted: true } ? "the snapshot of the present content was deleted"
            : member.Round != member.PresentRound + 1 ? "another revert has come first"
            : null;
    }

    /// <summary>A snapshot of the present content stays once it is taken, because a revert may rely on it.</summary>
    /// <returns>The end of the refusal's message.</returns>
    private async Task<string> UndoAsync(Resource<ReplicatedVolumeSnapshot> snapshot, Member[] members, CancellationToken token)
    {
        List<string> held = [];
        foreach (Member member in members)
        {
            if (member.Safety?.AwaitsCut() == true)
            {
                await watch.Client.DeleteAsync(member.SafetyKey, member.Safety.Uid, token);
            }

            if (member is { IsMarked: true, Safety.IsBeingDeleted: false } && member.Safety.RecordedId() is { } former)
            {
                await member.Volume.Reconciler.UndoRevertAsync(member.Round, former, token);
            }
            else if (member.Record is { AwaitsRevert: true } && member.Record.Fill!.Revert == member.Target.RecordedId())
            {
                held.Add(member.Name);
            }
        }

        if (members.Length > 1 && held.Count == 0 && RevertPlan.Of(snapshot) is not null)
        {
            await StoreAsync(snapshot, plan: null, token);
        }

        return members.Length > 1 && held.Count > 0 ? $". A revert of {SnapshotObjects.Listed(held)} has begun, and is not undone" : "";
    }

    private static string Describe(Member[] members)
    {
        string subject = members is [var only]
            ? $"the volume {only.Name} returns to this snapshot"
            : $"{members.Length} volumes return to this group";
        string[] places =
        [
            .. members.Where(member => member.Safety is not null)
                .Select(member => member.Safety!.Value.Spec.Group is { } group ? $"group {group}" : $"snapshot {member.SafetyKey.Name}")
                .Distinct(StringComparer.Ordinal),
        ];
        return places.Length == 0
            ? $"{subject}, in place of the revert that had not ended"
            : $"{subject}. {(members.Length > 1 ? "Their" : "Its")} former content is in the {SnapshotObjects.Listed(places)}";
    }

    private async Task CreateSafetyAsync(Member member, string? group, int groupSize, CancellationToken token)
    {
        ObjectKey key = member.SafetyKey;
        ReplicatedVolumeSnapshot safety = new()
        {
            Metadata = new()
            {
                Namespace = key.Namespace,
                Name = key.Name,
                Annotations = new Dictionary<string, string> { [RoundAnnotation] = $"{member.Round}" },
            },
            Spec = new() { Volume = member.Name, Group = group, GroupSize = group is null ? 1 : groupSize },
        };
        try
        {
            await watch.Client.CreateAsync(key.Namespace, JsonSerializer.SerializeToNode(safety, VolumeDocument.JsonOptions)!, token);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Forbidden or ApiErrorKind.Invalid)
        {
            throw Refused($"the present content cannot be saved first: {e.Message}");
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
