using System.Net;
using System.Text.Json;
using System.Text.Json.Nodes;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Contracts;

/// <summary>
/// Stores the record in the status of the ReplicatedVolume. Reads name no resourceVersion, so they are linearizable. A change is a JSON
/// patch that tests the UID and the record, so changes of other fields do not disturb it. If the API server rejects the patch, this class
/// reads the object, compares the record, and patches with the object's resourceVersion. It caches no record.
/// </summary>
/// <remarks>The caller owns the client. With an ApiTransport, no request waits for a dead API server.</remarks>
public sealed partial class VolumeRecordObject : IVolumeRecordStore
{
    private const string Group = ReplicatedVolume.Group;
    private const string Version = ReplicatedVolume.Version;
    private const string Plural = ReplicatedVolume.Plural;

    /// <summary>Attempts of one change while others keep changing other fields of the object.</summary>
    private const int MaxAttempts = 8;

    private readonly IKubernetes client;
    private readonly string @namespace;
    private readonly string name;
    private readonly string uid;

    /// <summary>Selects the field in which a patch tests the UID. A wrong guess costs one more attempt.</summary>
    private volatile bool isAdopted;

    public VolumeRecordObject(IKubernetes client, string @namespace, string name, string uid)
    {
        ArgumentNullException.ThrowIfNull(client);
        ArgumentException.ThrowIfNullOrEmpty(@namespace);
        ArgumentException.ThrowIfNullOrEmpty(name);
        VolumeRecordFile.ValidateUid(uid);
        (this.client, this.@namespace, this.name, this.uid) = (client, @namespace, name, uid);
        Location = $"{Plural}.{Group} {@namespace}/{name}";
    }

    public string Location { get; }

    /// <summary>Timeout of one request. It is short, because the caller may be holding a guest's writes and will retry.</summary>
    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(3);

    public bool DamagedCountsAsLost { get; init; }

    private sealed record Found(VolumeRecord? Record, string ResourceVersion);

    public async Task<VolumeRecord?> ReadAsync(CancellationToken token) => (await FindAsync(token))?.Record;

    /// <summary>True if the ReplicatedVolume is gone, or another one has taken its name. False if only its record is missing.</summary>
    public async Task<bool> IsDeletedAsync(CancellationToken token) =>
        await GetAsync(token) is not { } volume || (DataUidOf(volume) is not null && !OwnsOrRequestsData(volume));

    public async Task<bool> IsVolumeWantedAsync(CancellationToken token) =>
        await GetAsync(token) is { } volume && OwnsOrRequestsData(volume) && TextAt(volume, "metadata", "deletionTimestamp") is null;

    /// <inheritdoc cref="ReplicatedVolume.DataUid"/>
    public static string? DataUidOf(JsonElement volume) =>
        TextAt(volume, "status", VolumeIdentity.AdoptedUidField) ?? TextAt(volume, "metadata", "uid");

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(first);
        Require(first.Uid == uid, first);
        return ChangeAsync(
            found => found is null ? throw new InvalidDataException($"{Location} does not exist")
                : found.Record is null ? ToFields(Checked(first, Math.Max(1, first.Revision)))
                : null,
            token);
    }

    public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(expected);
        ArgumentNullException.ThrowIfNull(next);
        Require(next.Uid == uid && next.Term >= expected.Term, next);
        JsonObject fields = ToFields(Checked(next, Math.Max(expected.Revision + 1, next.Revision)));
        if (next.Term > expected.Term && next.Primary != expected.Primary)
        {
            // A failover writes the record before the rest of the status. The new primary must not appear with the former one's phase.
            fields[Phase] = nameof(VolumePhase.FailingOver);
        }

        V1Patch tested = new(TestedPatch(expected, fields).ToJsonString(), V1Patch.PatchType.JsonPatch);
        return await PatchAsync(tested, token) is { } changed
            ? new(true, Parse(changed).Record)
            : await ChangeAsync(found => found?.Record == expected ? fields : null, token);
    }

    public Task DeleteAsync(CancellationToken token) =>
        ChangeAsync(found => found?.Record is null ? null : NullFields(), token);

    private async Task<RecordChange> ChangeAsync(Func<Found?, JsonObject?> decide, CancellationToken token)
    {
        for (int attempt = 0; attempt < MaxAttempts; attempt++)
        {
            Found? found = await FindAsync(token);
            if (decide(found) is not { } fields)
            {
                return new(false, found?.Record);
            }

            // A rejected patch was not applied, so a retry is safe. A request without a response is never retried, because the next read
            // could not show who wrote the record.
            JsonObject patch = new()
            {
                ["metadata"] = new JsonObject { ["resourceVersion"] = found!.ResourceVersion },
                ["status"] = fields.DeepClone(),
            };
            if (await PatchAsync(new(patch.ToJsonString(), V1Patch.PatchType.MergePatch), token) is { } changed)
            {
                return new(true, Parse(changed).Record);
            }
        }

        throw new IOException($"{Location} changed {MaxAttempts} times during one update of its record");
    }

    private async Task<Found?> FindAsync(CancellationToken token) => await GetAsync(token) is { } volume ? Parse(volume) : null;

    private Task<JsonElement?> GetAsync(CancellationToken token) => SendAsync(
        limit => client.CustomObjects.GetNamespacedCustomObjectWithHttpMessagesAsync<JsonElement>(
            Group, Version, @namespace, Plural, name, cancellationToken: limit),
            hasTests: false,
            token);

    /// <returns>The changed object, or null if the object changed in between, failed the test, or is gone.</returns>
    private Task<JsonElement?> PatchAsync(V1Patch patch, CancellationToken token) => SendAsync(
        limit => client.CustomObjects.PatchNamespacedCustomObjectStatusWithHttpMessagesAsync<JsonElement>(
            patch, Group, Version, @namespace, Plural, name, customHeaders: RepeatableWrite.Headers, cancellationToken: limit),
        hasTests: patch.Type == V1Patch.PatchType.JsonPatch,
        token);

    /// <returns>Null for "not found", "conflict" and a failed test of a JSON patch (422). Any other failure throws.</returns>
    private async Task<JsonElement?> SendAsync(
        Func<CancellationToken, Task<HttpOperationResponse<JsonElement>>> request, bool hasTests, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(RequestTimeout);
        try
        {
            using HttpOperationResponse<JsonElement> answer = await request(limit.Token);
            return answer.Body;
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            throw;
        }
        catch (OperationCanceledException e)
        {
            throw new RecordUnreachableException(
                $"{Location}: the API server does not answer within {RequestTimeout.TotalSeconds:0.#} s", e);
        }
        catch (HttpOperationException e) when (IsDefiniteRejection(e, hasTests))
        {
            return null;
        }
        catch (HttpOperationException e)
        {
            string message = $"{Location}: {(int)e.Response.StatusCode} {MessageOf(e)}";
            throw e.Response.StatusCode >= HttpStatusCode.TooManyRequests
                ? new RecordUnreachableException(message, e)
                : new IOException(message, e);
        }
        catch (JsonException e)
        {
            throw new InvalidDataException($"{Location}: the API server's response is not valid JSON: {e.Message}", e);
        }
        catch (Exception e)
        {
            // A failure of the connection, TLS or credentials.
            throw new RecordUnreachableException($"{Location}: {Cause.Of(e)}", e);
        }
    }

    /// <summary>A starting API server returns 404 for a kind that it has not loaded yet. Only a 404 that names the object counts.</summary>
    private bool IsDefiniteRejection(HttpOperationException e, bool hasTests) => e.Response.StatusCode switch
    {
        HttpStatusCode.Conflict => true,
        HttpStatusCode.UnprocessableEntity => hasTests,
        HttpStatusCode.NotFound => StatusOf(e) is { Reason: "NotFound" } status && status.Details?.Name == name,
        _ => false,
    };

    private static string MessageOf(HttpOperationException e) => StatusOf(e)?.Message ?? e.Response.StatusCode.ToString();

    private static V1Status? StatusOf(HttpOperationException e)
    {
        try
        {
            return KubernetesJson.Deserialize<V1Status>(e.Response.Content);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private Found Parse(JsonElement volume)
    {
        isAdopted = TextAt(volume, "status", VolumeIdentity.AdoptedUidField) is not null;
        return DataUidOf(volume) is not { } found || TextAt(volume, "metadata", "resourceVersion") is not { } resourceVersion
                ? throw new InvalidDataException($"{Location}: an object without uid or resourceVersion")
            : found != uid ? throw new InvalidDataException($"{Location} is another volume now: uid {found}, not {uid}")
            : new(FromFields(volume), resourceVersion);
    }

    /// <summary>A restored object names the data in its annotation until the operator has adopted it.</summary>
    private bool OwnsOrRequestsData(JsonElement volume) =>
        DataUidOf(volume) == uid || TextAt(volume, "metadata", "annotations", VolumeIdentity.Annotation) == uid;

    private static string? TextAt(JsonElement root, params string[] path) =>
        path.Aggregate((JsonElement?)root, (at, name) => at is { } parent ? Member(parent, name) : null)?.GetString();

    private static VolumeRecord Checked(VolumeRecord record, long revision) => (record with { Revision = revision }).Validated();

    private void Require(bool allowed, VolumeRecord record)
    {
        if (!allowed)
        {
            throw new ArgumentException($"{record.Uid} term {record.Term} cannot follow in the record of {uid}", nameof(record));
        }
    }
}
