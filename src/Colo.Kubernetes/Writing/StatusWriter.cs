using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using k8s;

namespace Colo.Kubernetes;

public enum StatusWriteOutcome
{
    Unchanged,

    Written,

    Gone,

    /// <summary>The spec or a foreign field has changed since the caller read the object. Reconcile again.</summary>
    Outdated,
}

public readonly record struct StatusWriteResult<T>(StatusWriteOutcome Outcome, Resource<T>? Latest);

public sealed record StatusWriterOptions
{
    /// <summary>Status fields that others write. They are never patched, and a change of one makes the write outdated.</summary>
    public IReadOnlySet<string> ForeignFields { get; init; } = new HashSet<string>(StringComparer.Ordinal);

    public int MaxAttempts { get; init; } = 5;
}

/// <summary>Writes changed fields as a merge patch that is conditional on the resource version. Retries on the latest object.</summary>
public sealed class StatusWriter<T>(IKubernetes client, ResourceType<T> type, StatusWriterOptions options, TimeProvider time)
{
    private static readonly Backoff Pauses = new(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(2));

    private readonly ResourceClient<T> objects = new(client, type, time);

    /// <summary>
    /// <paramref name="status"/> is the whole status. Fields that it lacks are removed, except foreign fields and conditions. This
    /// method sets observedGeneration and lastTransitionTime. It throws <see cref="ApiException"/> if the write is rejected or all
    /// attempts fail.
    /// </summary>
    public async Task<StatusWriteResult<T>> WriteAsync<TStatus>(Resource<T> seen, TStatus status, CancellationToken token)
        where TStatus : class
    {
        JsonObject desired = (status as JsonObject) ?? JsonSerializer.SerializeToNode(status, type.JsonOptions)!.AsObject();
        Resource<T> latest = seen;
        for (int attempt = 1; ; attempt++)
        {
            JsonObject patch = StatusPatch.Make(
                StatusOf(latest), desired, latest.Metadata.Generation ?? 0, options.ForeignFields, time.GetUtcNow());
            if (patch.Count == 0)
            {
                return new StatusWriteResult<T>(StatusWriteOutcome.Unchanged, latest);
            }

            try
            {
                Resource<T> written = await objects.PatchIfUnchangedAsync(latest, new() { ["status"] = patch }, "status", token);
                return new StatusWriteResult<T>(StatusWriteOutcome.Written, written);
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                return new StatusWriteResult<T>(StatusWriteOutcome.Gone, null);
            }
            catch (ApiException e) when (e.IsTransient && attempt < options.MaxAttempts)
            {
                // The patch may have been applied. Its resource version makes the retry safe.
                await Task.Delay(Pauses.WithJitter(attempt, e.RetryAfter), time, token);
                continue;
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.Conflict && attempt < options.MaxAttempts)
            {
                await Task.Delay(Pauses.WithJitter(attempt), time, token);
            }

            if (await objects.FindAsync(latest.Key, token) is not { } now || now.Uid != seen.Uid)
            {
                return new StatusWriteResult<T>(StatusWriteOutcome.Gone, null);
            }

            if (IsOutdated(seen, now))
            {
                return new StatusWriteResult<T>(StatusWriteOutcome.Outdated, now);
            }

            latest = now;
        }
    }

    private bool IsOutdated(Resource<T> seen, Resource<T> now)
    {
        if (seen.Metadata.Generation != now.Metadata.Generation)
        {
            return true;
        }

        JsonObject before = StatusOf(seen);
        JsonObject after = StatusOf(now);
        return options.ForeignFields.Any(field => !JsonNode.DeepEquals(before[field], after[field]));
    }

    private JsonObject StatusOf(Resource<T> resource) =>
        JsonSerializer.SerializeToNode(resource.Value, type.JsonOptions)?["status"] is JsonObject status
            ? status.DeepClone().AsObject()
            : [];
}
