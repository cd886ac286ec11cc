using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Events;
using Colo.Operator.Volumes;
using k8s;
using RequestOutcome = Colo.Contracts.RequestOutcome;

namespace Colo.Operator.Requests;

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
        foreach (string name in session.Unwritten.Where(one => ValueOf(session.Volume, one.Key) != one.Value.Value).Select(one => one.Key)
            .ToArray())
        {
            session.Unwritten.Remove(name); // the request was withdrawn or replaced
        }

        return VolumeRequests.Read(session.Volume.Value.Metadata.Annotations, time.GetUtcNow(), session.Pending, record)
            .Without(session.Unwritten.Keys);
    }

    public IReadOnlyList<RequestAnswer> Answer(
        VolumeSession session, VolumeRequests requests, IReadOnlyList<SettledRequest> settled)
    {
        List<RequestAnswer> answers = [.. session.Unwritten.Values.Select(one => one.Answer), .. requests.Unreadable];
        foreach (SettledRequest one in settled)
        {
            (string name, string? value) = one.Verb switch
            {
                RequestVerb.Switchover => (RequestName.Switchover, requests.SwitchOverTo),
                RequestVerb.Failover => (RequestName.Failover, requests.Failover is { } f ? $"{f.OfTerm}/{f.ForceUid}" : null),
                RequestVerb.Checkpoint => (RequestName.Checkpoint, requests.Checkpoint),
                RequestVerb.Resync => (RequestName.Resync, requests.Resync),
                RequestVerb.Verify => (RequestName.Verify, requests.Verify),
                _ => throw new InvalidOperationException($"no request {one.Verb}"),
            };
            if (value is null || answers.Any(j => j.Name == name))
            {
                continue;
            }

            if (one.Done || HasWaited(session.Pending[name]))
            {
                answers.Add(new(name, one.Done ? RequestOutcome.Fulfilled : RequestOutcome.Refused, one.Message));
            }
        }

        return [.. answers.Select(
            j => j.Value.Length > 0 ? j : j with { Value = requests.Given.GetValueOrDefault(RequestAnnotation.Of(j.Name)[0], "") })];
    }

    public ReplicatedVolumeStatus WithLastRequest(ReplicatedVolumeStatus status, IReadOnlyList<RequestAnswer> answers) =>
        answers is [.., var latest] ? status with { LastRequest = ToStatus(latest) } : status;

    /// <summary>Keeps answers until their annotations are removed, so that no request runs again after a failed write.</summary>
    public static void KeepUnwritten(VolumeSession session, IReadOnlyList<RequestAnswer> answers)
    {
        foreach (RequestAnswer answer in answers)
        {
            session.Unwritten[answer.Name] = (answer.Value, answer);
        }
    }

    /// <summary>Call this after the answers were written to the status.</summary>
    public async Task CloseAsync(VolumeSession session, IReadOnlyList<RequestAnswer> answers, CancellationToken token)
    {
        foreach (RequestAnswer request in answers)
        {
            bool done = request.Outcome == RequestOutcome.Fulfilled;
            log.RequestSettled(session.Volume.Key.ToString(), request.Name, request.Outcome.ToString(), request.Message);
            events.Send(session.Volume, new(
                done ? EventReason.RequestFulfilled : EventReason.RequestRefused, $"{request.Name}: {request.Message}", IsWarning: !done));
            if (await TryRemoveAsync(session, request, token))
            {
                session.Unwritten.Remove(request.Name);
                session.Pending.Remove(request.Name);
            }
        }
    }

    private static string? ValueOf(Resource<ReplicatedVolume> volume, string request) =>
        volume.Metadata.Annotations is { } present && present.TryGetValue(RequestAnnotation.Of(request)[0], out string? value)
            ? value
            : null;

    private bool HasWaited(PendingRequest request) => time.GetElapsedTime(request.BlockedSince ??= time.GetTimestamp()) >= RefusalDelay;

    private async Task<bool> TryRemoveAsync(VolumeSession session, RequestAnswer request, CancellationToken token)
    {
        JsonObject annotations = new(RequestAnnotation.Of(request.Name).Select(a => KeyValuePair.Create(a, (JsonNode?)null)));
        Resource<ReplicatedVolume>? latest = session.Volume;
        for (int attempt = 0; attempt < MaxAttempts && latest is not null && latest.Uid == session.Uid
            && ValueOf(latest, request.Name) == request.Value; attempt++)
        {
            JsonObject patch = new()
            {
                ["metadata"] = new JsonObject { ["resourceVersion"] = latest.ResourceVersion, ["annotations"] = annotations.DeepClone() },
            };
            try
            {
                session.Wrote(await volumes.MergePatchAsync(latest.Key, patch, null, token));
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
        return latest is null || ValueOf(latest, request.Name) != request.Value;
    }

    private RequestStatus ToStatus(RequestAnswer request) => new()
    {
        Verb = request.Name,
        Outcome = request.Outcome,
        Message = request.Message,
        Time = time.GetUtcNow(),
    };
}
