using Amazon.Runtime;
using Amazon.SecurityToken;
using Amazon.SecurityToken.Model;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>Exchanges a service account's token for temporary keys, and renews them after half of their lifetime. Thread-safe.</summary>
/// <remarks>The SDK's own provider would use neither the target's proxy and CA nor its timeout.</remarks>
internal sealed class WebIdentity(S3Options options, TimeProvider time) : IDisposable
{
    private const string SessionName = "colo-backup";

    /// <summary>Bounds of the assumed lifetime, because the expiry is a time of another clock.</summary>
    private const int ShortestSeconds = 60, LongestSeconds = 3600;

    private readonly AmazonSecurityTokenServiceClient sts = S3Clients.CreateSts(options);
    private readonly Lock gate = new();
    private volatile Session? session;
    private Task<ImmutableCredentials>? renewal;

    /// <summary>All callers share one exchange. They wait for it only if there are no valid keys.</summary>
    public Task<ImmutableCredentials> GetAsync(CancellationToken token)
    {
        lock (gate)
        {
            Session? held = session;
            double used = held is null ? 1 : time.GetElapsedTime(held.IssuedAt).TotalSeconds / held.LifetimeSeconds;
            if (used >= 0.5 && renewal is not { IsCompleted: false })
            {
                renewal = Task.Run(ExchangeAsync, CancellationToken.None);
            }

            return used < 1 ? Task.FromResult(held!.Keys) : renewal!.WaitAsync(token);
        }
    }

    public void Discard() => session = null;

    public void Dispose() => sts.Dispose();

    private async Task<ImmutableCredentials> ExchangeAsync()
    {
        Secret identity = SecretFile.ReadKey(options.WebIdentityTokenFile);
        long issuedAt = time.GetTimestamp();
        try
        {
            AssumeRoleWithWebIdentityResponse answer = await sts.AssumeRoleWithWebIdentityAsync(
                new() { RoleArn = options.RoleArn, RoleSessionName = SessionName, WebIdentityToken = identity.Reveal() },
                CancellationToken.None);
            if (answer.Credentials is not { AccessKeyId.Length: > 0, SecretAccessKey.Length: > 0, Expiration: { } expiry } issued)
            {
                throw new BackupException(FailureReason.InvalidTarget, "the answer of STS has no keys. Check its endpoint");
            }

            ImmutableCredentials keys = new(issued.AccessKeyId, issued.SecretAccessKey, issued.SessionToken);
            TimeSpan lifetime = expiry.ToUniversalTime() - time.GetUtcNow().UtcDateTime;
            session = new(keys, issuedAt, Math.Clamp(lifetime.TotalSeconds, ShortestSeconds, LongestSeconds));
            return keys;
        }
        catch (AmazonServiceException e) when (e.ErrorCode is { Length: > 0 })
        {
            throw Without(identity, e);
        }
    }

    /// <summary>It has no inner exception, because that would still quote the token.</summary>
    private static AmazonServiceException Without(Secret identity, AmazonServiceException e) =>
        new(identity.RemoveFrom(e.Message), e.ErrorType, e.ErrorCode, e.RequestId, e.StatusCode);

    private sealed record Session(ImmutableCredentials Keys, long IssuedAt, double LifetimeSeconds);
}
