using System.Globalization;
using System.Text.Json;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Snapshots;

/// <summary>Answers the annotation colo.dev/revert. It first saves the volume's content as a snapshot of its own.</summary>
internal sealed class SnapshotReverts(SnapshotWatch watch, SnapshotCutter cutter, TimeProvider time)
{
    /// <summary>
    /// Annotation on a snapshot. It holds the content that this round of the volume's fill overwrites. So a new operator knows whether
    /// the revert has begun, and never repeats it.
    /// </summary>
    public const string RoundAnnotation = "colo.dev/before-revert";

    private const int LongestName = 63;

    /// <summary>A request that returns with a backup of the cluster must not run again.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(1);

    /// <summary>The value of the annotation, unless the status answers it.</summary>
    public static string? RequestOf(Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.RevertAnnotation) is { } request
        && request != snapshot.Value.Status?.LastRevert?.RequestedAt ? request : null;

    /// <returns>Null if there is no request, or while it waits for the snapshot of the present content.</returns>
    public async Task<RevertStatus?> AnswerAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotVolume? volume, CancellationToken token)
    {
        if (RequestOf(snapshot) is not { } request)
        {
            return null;
        }

        if (volume is null || snapshot.RecordedId() is not { } id)
        {
            return Answer(false, volume is null ? "the snapshot has no volume. Restore it to a new one" : "the snapshot is not taken yet");
        }

        string name = volume.Volume.Key.Name;
        string suffix = $"-before-revert-{VolumeFill.IdOf(snapshot.Uid, request)[..8]}";
        ObjectKey key = new(snapshot.Key.Namespace, name[..Math.Min(name.Length, LongestName - suffix.Length)] + suffix);
        Resource<ReplicatedVolumeSnapshot>? safety = await watch.Client.FindAsync(key, token);
        VolumeRecord? record = await volume.Record.ReadAsync(token);
        VolumeFill? fill = record?.Fill;
        RevertStatus begun = Answer(true, $"the volume {name} returns to this snapshot. Its former content is in the snapshot {key.Name}");
        if (safety is not null && fill?.Revert == id && safety.AnnotatedWith(RoundAnnotation) == $"{fill.Round}")
        {
            return begun;
        }

        try
        {
            string round = $"{(fill?.Round ?? 0) + 1}";
            if (Refusal(request, snapshot, safety, round) is { } refusal)
            {
                throw new SnapshotException(EventReason.RevertRefused, refusal);
            }

            if (safety is null && record is { AwaitsRevert: true })
            {
                await volume.Reconciler.BeginRevertAsync(id, checksOnly: false, token);
                return Answer(true, $"the volume {name} returns to this snapshot, in place of the revert that had not ended");
            }

            bool isSaved = safety?.RecordedId() is not null;
            await volume.Reconciler.BeginRevertAsync(id, checksOnly: !isSaved, token);
            await (safety is null ? CreateAsync(key, name, round, token) : Task.CompletedTask);
            return isSaved ? begun : null;
        }
        catch (SnapshotException e) when (e.InnerException is not null || e.Reason == SnapshotRefusal.RecordChanged)
        {
            // The write of the record may have been applied. The next reconcile finds out.
            return null;
        }
        catch (SnapshotException e)
        {
            await (safety is null ? Task.CompletedTask : DiscardAsync(safety, token));
            return Answer(false, e.Message);
        }

        RevertStatus Answer(bool done, string message) => new() { RequestedAt = request, Done = done, Message = message };
    }

    private string? Refusal(
        string request, Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolumeSnapshot>? safety, string round)
    {
        SnapshotObstacle? obstacle = safety is null ? null : cutter.ObstacleOf(safety);
        bool isTime =
            DateTimeOffset.TryParse(request, CultureInfo.InvariantCulture, DateTimeStyles.AssumeUniversal, out DateTimeOffset made);
        DateTimeOffset now = time.GetUtcNow();
        bool isExpired = (now - made).Duration() > Lifetime;
        return !isTime ? $"the value of {ReplicatedVolumeSnapshot.RevertAnnotation} must be the present time in RFC 3339"
            : obstacle is not null && (isExpired || obstacle.Reason is SnapshotRefusal.LimitReached or SnapshotRefusal.NoSpace)
                ? $"the present content cannot be saved first: {obstacle.Message}"
            : isExpired ? $"expired: it was made at {made:u}, and it is {now:u} now. A revert must begin within a minute"
            : snapshot.IsBeingDeleted ? "the snapshot is being deleted"
            : safety is { IsBeingDeleted: true } ? "the snapshot of the present content was deleted"
            : safety is not null && safety.AnnotatedWith(RoundAnnotation) != round ? "another revert has come first"
            : null;
    }

    private async Task CreateAsync(ObjectKey key, string volume, string round, CancellationToken token)
    {
        ReplicatedVolumeSnapshot safety = new()
        {
            Metadata = new()
            {
                Namespace = key.Namespace,
                Name = key.Name,
                Annotations = new Dictionary<string, string> { [RoundAnnotation] = round },
            },
            Spec = new() { Volume = volume },
        };
        try
        {
            await watch.Client.CreateAsync(key.Namespace, JsonSerializer.SerializeToNode(safety, VolumeDocument.JsonOptions)!, token);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Forbidden or ApiErrorKind.Invalid)
        {
            throw new SnapshotException(EventReason.RevertRefused, $"the present content cannot be saved first: {e.Message}");
        }
    }

    /// <summary>One that was taken stays, because a revert may have relied on it.</summary>
    private async Task DiscardAsync(Resource<ReplicatedVolumeSnapshot> safety, CancellationToken token)
    {
        if (safety.AwaitsCut())
        {
            await watch.Client.DeleteAsync(safety.Key, safety.Uid, token);
        }
    }
}
