using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using k8s;
using k8s.Models;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>
/// Acquires, renews and releases the Lease by compare-and-swap. Expiry is measured on the candidate's monotonic clock, never by the
/// timestamps in the Lease. Not thread-safe.
/// </summary>
internal sealed class LeaseCandidate(IKubernetes client, LeaderElectionOptions options, TimeProvider time, ILogger log)
{
    /// <summary>Even a holder that is known to be gone keeps a third of the duration, so it must miss more than one renewal.</summary>
    private const int DurationDivisorIfGone = 3;

    private readonly ResourceClient<V1Lease> leases = new(client, ResourceTypes.Leases, time) { RequestTimeout = options.RenewDeadline };
    private readonly ObjectKey key = new(options.Namespace, options.Name);

    /// <summary>The Lease as last seen, or null if there is none.</summary>
    private Resource<V1Lease>? seen;

    private long seenSince = time.GetTimestamp();

    /// <summary>How late the last change was seen.</summary>
    private TimeSpan seenDelay;

    /// <summary>The first answer after an outage of the API server. Null during an outage.</summary>
    private long? answersSince;
    private bool hasExisted;
    private string? loggedHolder;

    /// <summary>When the last successful write was sent. Other candidates start counting later than this.</summary>
    public long RenewedAt { get; private set; }

    public bool IsHolderGone => seen?.Value.Spec?.HolderIdentity is { Length: > 0 } holder && options.IsHolderGone(holder, HolderSilentFor);

    private TimeSpan HolderSilentFor => time.GetElapsedTime(seenSince) + seenDelay;

    public async Task<bool> TryAcquireAsync(CancellationToken token)
    {
        try
        {
            Observe(await leases.FindAsync(key, token));
            answersSince ??= time.GetTimestamp();
            if (!MayTake())
            {
                LogHolder();
                return false;
            }

            await WriteAsync(options.Identity, isNewTerm: true, token);
            return true;
        }
        catch (ApiException e)
        {
            answersSince = e.IsTransient ? null : answersSince;
            log.LeaseAttemptFailed(key, e.Message);
            return false;
        }
    }

    /// <summary>Returns the new holder if the Lease was lost, otherwise null. Only a success advances <see cref="RenewedAt"/>.</summary>
    public async Task<string?> RenewAsync(CancellationToken token)
    {
        try
        {
            return await WriteIfHeldAsync(options.Identity, token);
        }
        catch (ApiException e)
        {
            log.LeaseAttemptFailed(key, e.Message);
            return null;
        }
    }

    /// <summary>Lets another candidate take over at once. If this fails, the Lease expires normally.</summary>
    public async Task ReleaseAsync()
    {
        try
        {
            // A shutdown must not cancel the release. The request has its own timeout.
            if (await WriteIfHeldAsync(string.Empty, CancellationToken.None) is { } holder)
            {
                log.NotReleased(key, options.Identity, $"{holder} holds it");
                return;
            }

            log.Released(key, options.Identity);
        }
        catch (ApiException e)
        {
            log.NotReleased(key, options.Identity, e.Message);
        }
    }

    /// <returns>Null if it was written. Otherwise the other candidate that holds the Lease.</returns>
    private async Task<string?> WriteIfHeldAsync(string holder, CancellationToken token)
    {
        try
        {
            await WriteAsync(holder, isNewTerm: false, token);
            return null;
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.NotFound or ApiErrorKind.AlreadyExists)
        {
            // The Lease was labelled, deleted, taken by another leader, or renewed by a request whose response was lost.
            Observe(await leases.FindAsync(key, token));
        }

        if (seen is not null && seen.Value.Spec?.HolderIdentity != options.Identity)
        {
            return string.IsNullOrEmpty(seen.Value.Spec?.HolderIdentity) ? "(no holder)" : seen.Value.Spec.HolderIdentity;
        }

        await WriteAsync(holder, isNewTerm: false, token);
        return null;
    }

    private void Observe(Resource<V1Lease>? latest)
    {
        if (latest?.Uid != seen?.Uid || latest?.ResourceVersion != seen?.ResourceVersion)
        {
            Renewal now = new(latest?.Value.Spec?.RenewTime, time.GetTimestamp());
            bool isRenewal = latest?.Value.Spec?.HolderIdentity == seen?.Value.Spec?.HolderIdentity;
            seenDelay = isRenewal ? now.DelayAfter(new(seen?.Value.Spec?.RenewTime, seenSince), time) : TimeSpan.Zero;
            seenSince = now.SeenAt;
        }

        seen = latest;
        hasExisted |= latest is not null;
    }

    private bool MayTake()
    {
        TimeSpan unchanged = time.GetElapsedTime(seenSince);
        if (seen is null)
        {
            // The Lease may have been deleted while a leader held it, so it counts as held for its duration.
            return !hasExisted || unchanged >= options.LeaseDuration;
        }

        TimeSpan duration = TimeSpan.FromSeconds(seen.Value.Spec?.LeaseDurationSeconds ?? 0);
        TimeSpan needed = duration > options.LeaseDuration ? duration : options.LeaseDuration;
        string? holder = seen.Value.Spec?.HolderIdentity;

        // A holder cannot renew during an outage of the API server, so it gets some time afterwards.
        bool isExpired = unchanged >= needed && time.GetElapsedTime(answersSince!.Value) >= needed / DurationDivisorIfGone;
        if (string.IsNullOrEmpty(holder) || holder == options.Identity || isExpired)
        {
            return true;
        }

        if (HolderSilentFor < needed / DurationDivisorIfGone || !IsHolderGone)
        {
            return false;
        }

        log.HolderGone(key, holder, HolderSilentFor.TotalSeconds, needed.TotalSeconds);
        return true;
    }

    private void LogHolder()
    {
        string holder = seen?.Value.Spec?.HolderIdentity ?? "(Lease deleted)";
        if (holder != loggedHolder)
        {
            loggedHolder = holder;
            log.Waiting(key, options.Identity, holder);
        }
    }

    private async Task WriteAsync(string holder, bool isNewTerm, CancellationToken token)
    {
        long sent = time.GetTimestamp();
        JsonObject document = Document(holder, isNewTerm);
        Observe(seen is null
            ? await leases.CreateAsync(key.Namespace, document, token)
            : await leases.ReplaceAsync(key, document, null, token));
        RenewedAt = sent;
    }

    /// <summary>Builds the Lease from the version last seen, which keeps the labels and owners that others set.</summary>
    private JsonObject Document(string holder, bool isNewTerm)
    {
        JsonObject document = seen is null
            ? new JsonObject { ["metadata"] = new JsonObject { ["name"] = key.Name, ["namespace"] = key.Namespace } }
            : JsonSerializer.SerializeToNode(seen.Value, ObjectJson.Options)!.AsObject();
        string now = time.GetUtcNow().UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.ffffff'Z'", CultureInfo.InvariantCulture);
        JsonObject spec = document["spec"] as JsonObject ?? [];
        document["spec"] = spec;
        spec["holderIdentity"] = holder;
        spec["leaseDurationSeconds"] = holder.Length == 0 ? 1 : (int)Math.Ceiling(options.LeaseDuration.TotalSeconds);
        spec["renewTime"] = now;
        if (isNewTerm)
        {
            spec["acquireTime"] = now;
            spec["leaseTransitions"] = (seen?.Value.Spec?.LeaseTransitions ?? -1) + 1;
        }

        return document;
    }
}
