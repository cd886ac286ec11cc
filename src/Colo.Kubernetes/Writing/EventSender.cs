using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using k8s;
using k8s.Models;

namespace Colo.Kubernetes;

internal sealed class EventSender(IKubernetes client, EventRecorderOptions options, TimeProvider time)
{
    private const int MaxAttempts = 4;

    /// <summary>A name has at most 253 characters. 26 are reserved for the suffix.</summary>
    private const int MaxObjectName = 253 - 26;

    private readonly ResourceClient<Corev1Event> events = new(client, ResourceTypes.Events, time);

    public async Task SendAsync(EventKey key, SeenEvent seen, CancellationToken token)
    {
        Backoff backoff = new(TimeSpan.FromMilliseconds(200), TimeSpan.FromSeconds(5));
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await SendOnceAsync(key, seen, token);
                return;
            }
            catch (ApiException e) when (e.IsTransient && attempt < MaxAttempts)
            {
                await Task.Delay(backoff.WithJitter(attempt, e.RetryAfter), time, token);
            }
        }
    }

    private async Task SendOnceAsync(EventKey key, SeenEvent seen, CancellationToken token)
    {
        JsonObject raise = new() { ["count"] = seen.Count, ["lastTimestamp"] = key.At.UtcDateTime };
        if (seen.EventName is { } known
            && await events.MergePatchAsync(new(key.Namespace, known), raise, null, token).OrNullAsync(ApiErrorKind.NotFound) is not null)
        {
            return;
        }

        string name = NewName(key);
        await events.CreateAsync(key.Namespace, JsonSerializer.SerializeToNode(NewEvent(key, seen, name), ObjectJson.Options)!, token);
        seen.EventName = name;
    }

    private Corev1Event NewEvent(EventKey key, SeenEvent seen, string name) => new()
    {
        Metadata = new() { Name = name, NamespaceProperty = key.Namespace },
        InvolvedObject = key.Involved,
        Type = key.Type.ToString(),
        Reason = key.Reason,
        Message = key.Message,
        Count = seen.Count,
        FirstTimestamp = seen.First.UtcDateTime,
        LastTimestamp = key.At.UtcDateTime,
        Source = new() { Component = options.Component, Host = options.Instance },
        ReportingComponent = options.Component,
        ReportingInstance = options.Instance,
    };

    private string NewName(EventKey key)
    {
        string about = key.Involved.Name.Length > MaxObjectName ? key.Involved.Name[..MaxObjectName].TrimEnd('.', '-') : key.Involved.Name;
        return string.Create(CultureInfo.InvariantCulture, $"{about}.{time.GetUtcNow().UtcTicks:x16}{Random.Shared.Next():x8}");
    }
}
