using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Volumes.Requests;

/// <summary>
/// Answers user requests: writes status.lastRequest, sends an Event, then removes the annotation. If the operator crashes in between, the
/// request is evaluated again and is not lost.
/// </summary>
internal sealed class RequestHandler(IKubernetes api, VolumeEventSender events, TimeProvider time, ILogger<RequestHandler> log)
{
    /// <summary>A request may become possible within seconds, for example when a new operator has heard from all agents.</summary>
    private static readonly TimeSpan RefusalDelay = TimeSpan.FromSeconds(5);

    private const int MaxAttempts = 5;

    public static readonly TimeSpan RecheckInterval = TimeSpan.FromSeconds(1);

    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);

    public VolumeRequests Read(VolumeSession session, VolumeRecord? record)
    {
        // These requests were withdrawn or replaced.
        session.Unwritten.RemoveWhere(one => ValueOf(session.Volume, one.Key) != one.Value.Value);
        return VolumeRequests.Read(session.Volume.Value.Metadata.Annotations, time.GetUtcNow(), session.Pending, record)
            .Without(session.Unwritten.Keys);
    }

    public IReadOnlyList<SettledRequest> Answer(
        VolumeSession session, VolumeRequests requests, IReadOnlyList<SettledRequest> settled)
    {
        List<SettledRequest> answers = [.. session.Unwritten.Values.Select(one => one.Answer), .. requests.Unreadable];
        foreach (SettledRequest one in settled)
        {
            if (requests.Has(one.Verb) && answers.All(a => a.Verb != one.Verb) && (one.Done || HasWaited(session.Pending[one.Verb])))
            {
                answers.Add(one);
            }
        }

        return answers;
    }

    public ReplicatedVolumeStatus WithLastRequest(ReplicatedVolumeStatus status, IReadOnlyList<SettledRequest> answers) =>
        answers is [.., var latest] ? status with { LastRequest = ToStatus(latest) } : status;

    /// <summary>Keeps answers until their annotations are removed, so that no request runs again after a failed write.</summary>
    public static void KeepUnwritten(VolumeSession session, VolumeRequests requests, IReadOnlyList<SettledRequest> answers)
    {
        foreach (SettledRequest answer in answers)
        {
            session.Unwritten[answer.Verb] = (ValueOf(requests.Given, answer.Verb) ?? "", answer);
        }
    }

    /// <summary>Call this after the answers were written to the status.</summary>
    public async Task CloseAsync(VolumeSession session, IReadOnlyList<SettledRequest> answers, CancellationToken token)
    {
        foreach (SettledRequest request in answers)
        {
            RequestStatus status = ToStatus(request);
            log.RequestSettled(session.Volume.Key.ToString(), status.Verb, status.Outcome.ToString(), status.Message);
            string reason = request.Done ? EventReason.RequestFulfilled : EventReason.RequestRefused;
            events.Send(session.Volume, new(reason, $"{status.Verb}: {status.Message}", IsWarning: !request.Done));
            if (await TryRemoveAsync(session, request.Verb, session.Unwritten[request.Verb].Value, token))
            {
                session.Unwritten.Remove(request.Verb);
                session.Pending.Remove(request.Verb);
            }
        }
    }

    private static string? ValueOf(Resource<ReplicatedVolume> volume, RequestVerb verb) =>
        ValueOf(volume.Metadata.Annotations?.AsReadOnly(), verb);

    /// <summary>Includes the request's time, because a repeated request has the same value.</summary>
    private static string? ValueOf(IReadOnlyDictionary<string, string>? annotations, RequestVerb verb) =>
        RequestAnnotation.Of(verb)[0] is var key && annotations?.GetValueOrDefault(key) is { } value
            ? $"{value} {annotations.GetValueOrDefault(key + RequestAnnotation.RequestedAt)}"
            : null;

    private bool HasWaited(PendingRequest request) => time.GetElapsedTime(request.BlockedSince ??= time.GetTimestamp()) >= RefusalDelay;

    private async Task<bool> TryRemoveAsync(VolumeSession session, RequestVerb verb, string value, CancellationToken token)
    {
        JsonObject annotations = new(RequestAnnotation.Of(verb).Select(a => KeyValuePair.Create(a, (JsonNode?)null)));
        Resource<ReplicatedVolume>? latest = session.Volume;
        for (int attempt = 0; attempt < MaxAttempts && latest is not null && latest.Uid == session.Volume.Uid
            && ValueOf(latest, verb) == value; attempt++)
        {
            try
            {
                session.Wrote(await volumes.PatchMetadataIfUnchangedAsync(latest, "annotations", annotations.DeepClone(), null, token));
                return true;
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.Conflict)
            {
                latest = await volumes.FindAsync(latest.Key, token);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                return true;
            }
        }

        session.Wrote(latest);
        return latest is null || ValueOf(latest, verb) != value;
    }

    private RequestStatus ToStatus(SettledRequest request) => new()
    {
        Verb = request.Verb.ToString().ToLowerInvariant(),
        Outcome = request.Done ? RequestOutcome.Fulfilled : RequestOutcome.Refused,
        Message = request.Message,
        Time = time.GetUtcNow(),
    };
}
