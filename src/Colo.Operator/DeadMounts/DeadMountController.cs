using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;

namespace Colo.Operator.DeadMounts;

/// <summary>Deletes the pods whose mount an agent reports as dead, so that their controllers replace them, or says why they stay.</summary>
internal sealed class DeadMountController(
    ClusterWatch cluster, ClaimUsers users, DeadMountStatus status, EventRecorder events, OperatorOptions options, TimeProvider time,
    ILogger<DeadMountController> log) : IControllerSource, IReconciler
{
    /// <summary>A volume is reconciled only while it has a dead mount, and once after that.</summary>
    private static readonly TimeSpan ReportCheck = TimeSpan.FromSeconds(1);

    /// <summary>A dead mount may stay for days. Its pods are listed, and a refused deletion is repeated, only this often.</summary>
    private static readonly TimeSpan ListInterval = TimeSpan.FromSeconds(15);

    /// <summary>Agents measure their pools every 2 s. An earlier deletion could overlook that the pool has just run full.</summary>
    private static readonly TimeSpan DeletionDelay = TimeSpan.FromSeconds(3);

    /// <summary>The API server deletes an Event after an hour by default.</summary>
    private static readonly TimeSpan EventInterval = TimeSpan.FromMinutes(10);

    private readonly ReplacementBackOff backOff = new(time);
    private readonly ConcurrentDictionary<ObjectKey, Incident[]> incidents = new();

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new("deadmount", this) { Watches = [WatchAsync], Retries = new() { MaxDelay = ListInterval } }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        Resource<ReplicatedVolume>? volume = key.Namespace == options.Namespace ? cluster.Volume(key) : null;
        List<DeadMountFinding> findings = [];
        foreach (Incident incident in UpdateIncidents(key, volume?.Value.DataUid))
        {
            await ListPodsIfDueAsync(volume!, incident, token);
            findings.AddRange(await HandleAsync(volume!, incident, token));
        }

        status.Publish(key, findings);
        return ReconcileResult.Done;
    }

    private Task WatchAsync(WorkQueue queue, CancellationToken token)
    {
        status.Inherit(cluster.Volumes);
        return KeySources.Every(ReportCheck, time, AffectedVolumes)(queue, token);
    }

    private IEnumerable<ObjectKey> AffectedVolumes()
    {
        HashSet<string> reported = [.. cluster.Agents.Nodes.SelectMany(ReportedBy).Select(mount => mount.VolumeUid)];
        return (reported.Count == 0 ? [] : cluster.Volumes)
            .Where(volume => volume.Key.Namespace == options.Namespace && reported.Contains(volume.Value.DataUid))
            .Select(volume => volume.Key).Concat(incidents.Keys).Concat(status.Volumes);
    }

    /// <param name="uid">Null if the volume is gone.</param>
    private Incident[] UpdateIncidents(ObjectKey volume, string? uid)
    {
        Incident[] before = incidents.GetValueOrDefault(volume, []);
        Incident[] now =
        [
            .. from node in cluster.Agents.Nodes
               where ReportedBy(node).Any(mount => mount.VolumeUid == uid)
               let place = new MountPlace(node, uid!)
               select Array.Find(before, incident => incident.Place == place) ?? new Incident(place, time.GetTimestamp()),
        ];
        if (now.Length == 0)
        {
            incidents.TryRemove(volume, out _);
        }
        else
        {
            incidents[volume] = now;
        }

        return now;
    }

    /// <summary>The last report of an unreachable agent may be outdated.</summary>
    private DeadMount[] ReportedBy(string node) =>
        cluster.Agents.Describe(node) is { Answers: true, Status: { } report } ? [.. report.DeadMounts] : [];

    private async Task ListPodsIfDueAsync(Resource<ReplicatedVolume> volume, Incident incident, CancellationToken token)
    {
        if (incident.ListedAt is { } listed && time.GetElapsedTime(listed) < ListInterval)
        {
            return;
        }

        try
        {
            incident.Users = await users.FindAsync(volume, incident.Place.Node, token);
            incident.Deletions.Clear();
        }
        catch (ApiException e)
        {
            log.DeadMountNotExamined(volume.Key.ToString(), incident.Place.Node, e.Message);
        }

        incident.ListedAt = time.GetTimestamp();
    }

    private async Task<List<DeadMountFinding>> HandleAsync(Resource<ReplicatedVolume> volume, Incident incident, CancellationToken token)
    {
        MountPlace place = incident.Place;
        PodHold? ofVolume = ReplacementRules.OfVolume(
            volume.Value, volume.Value.Status?.CurrentPrimary is { Length: > 0 } primary ? cluster.Agents.Describe(primary) : null);
        List<DeadMountFinding> findings = [];
        bool isNew = time.GetElapsedTime(incident.BeganAt) < DeletionDelay, hasDeleted = false;
        foreach (ClaimUser user in incident.Users)
        {
            // Read the report again, because the calls since the start of the reconcile may have taken long.
            if (Array.Find(ReportedBy(place.Node), m => m.VolumeUid == place.VolumeUid && m.PodUid == user.MountedBy) is not { } mount)
            {
                continue;
            }

            string cause = $"Pod {user.Key} on {place.Node} cannot use volume {volume.Key.Name}: {ReplacementRules.Describe(mount.Fault)}";
            PodHold? hold = incident.Deletions.GetValueOrDefault(user.Pod.Uid)
                ?? ReplacementRules.OfPod(user, ofVolume, options.FreePodsOfLostNodes, backOff.Holds(place));
            if (hold is null && isNew)
            {
                continue;
            }

            if (hold is null)
            {
                hold = incident.Deletions[user.Pod.Uid] = await DeleteAsync(user, cause, token);
                hasDeleted |= hold == ReplacementRules.Ending;
            }

            findings.Add(new(hold.Reason, $"{cause}. {hold.Advice}"));
            if (hold != ReplacementRules.Ending && incident.TryBeginEvent(user, hold, time))
            {
                Report(user, EventReason.MountDead, findings[^1].Message);
            }
        }

        if (hasDeleted)
        {
            backOff.NoteReplacement(place);
        }

        return findings;
    }

    private async Task<PodHold> DeleteAsync(ClaimUser user, string cause, CancellationToken token)
    {
        try
        {
            await users.DeleteAsync(user, token);
            Report(user, EventReason.DeletedForDeadMount, $"{cause}. {ReplacementRules.Ending.Advice}");
            return ReplacementRules.Ending;
        }
        catch (ApiException e)
        {
            return new(
                MountDeadReason.DeletionFailed,
                $"The operator cannot delete the pod: {Printable.Of(e.Message, VolumeStatus.MaxTextLength)}");
        }
    }

    private void Report(ClaimUser user, string reason, string message)
    {
        log.DeadMountEvent(reason, message);
        events.Record(user.Pod, EventType.Warning, reason, message);
        if (user.Claim is { } claim)
        {
            events.Record(claim, EventType.Warning, reason, message);
        }
    }

    /// <summary>Exists for as long as a node reports a dead mount of a volume.</summary>
    private sealed class Incident(MountPlace place, long beganAt)
    {
        private readonly Dictionary<string, (string Reason, long At)> lastEvents = new(StringComparer.Ordinal);

        public MountPlace Place => place;

        public long BeganAt => beganAt;

        public IReadOnlyList<ClaimUser> Users { get; set; } = [];

        public long? ListedAt { get; set; }

        /// <summary>The results of the deletions since <see cref="Users"/> was listed, by the pod's UID.</summary>
        public Dictionary<string, PodHold> Deletions { get; } = new(StringComparer.Ordinal);

        public bool TryBeginEvent(ClaimUser user, PodHold hold, TimeProvider time)
        {
            if (lastEvents.TryGetValue(user.Pod.Uid, out (string Reason, long At) last)
                && last.Reason == hold.Reason && time.GetElapsedTime(last.At) < EventInterval)
            {
                return false;
            }

            lastEvents[user.Pod.Uid] = (hold.Reason, time.GetTimestamp());
            return true;
        }
    }
}
