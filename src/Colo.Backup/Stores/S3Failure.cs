using System.Net;
using System.Security.Authentication;
using Amazon.Runtime;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>Names the cause of a failed request to S3 or STS.</summary>
/// <param name="storeAhead">How far the store's clock was ahead of ours in its latest answer.</param>
internal sealed class S3Failure(Exception error, TimeSpan storeAhead)
{
    /// <summary>S3 rejects a signature whose time is further off. Not every store has an error code for that.</summary>
    private static readonly TimeSpan MaxSkew = TimeSpan.FromMinutes(15);

    public bool IsSilence => IsTimeout(error);

    public bool HasExpiredKeys => Code is "ExpiredToken" or "TokenRefreshRequired" or "InvalidToken" or "InvalidAccessKeyId";

    public FailureReason Reason => (Code, Status) switch
    {
        ("NoSuchBucket", _) => FailureReason.NoSuchBucket,
        ("InvalidObjectState", _) => FailureReason.ObjectArchived,
        ("RequestTimeTooSkewed" or "RequestExpired" or "RequestInTheFuture", _) => FailureReason.ClockSkew,
        _ when Status == HttpStatusCode.InsufficientStorage || Code.Contains("Quota", StringComparison.Ordinal) => FailureReason.StoreFull,
        _ when HasExpiredKeys || Code is "InvalidIdentityToken" or "ExpiredTokenException" => FailureReason.AccessDenied,
        (_, HttpStatusCode.Forbidden or HttpStatusCode.Unauthorized) when error is AmazonServiceException =>
            storeAhead.Duration() > MaxSkew ? FailureReason.ClockSkew : FailureReason.AccessDenied,
        ("RequestTimeout" or "BadDigest" or "IncompleteBody" or "XAmzContentSHA256Mismatch" or "Throttling" or "IDPCommunicationError", _)
            or (_, HttpStatusCode.RequestTimeout or HttpStatusCode.TooManyRequests or HttpStatusCode.Conflict) =>
            FailureReason.StoreUnavailable,
        _ when Status is >= HttpStatusCode.Ambiguous and < HttpStatusCode.InternalServerError
            || error is HttpRequestException { InnerException: AuthenticationException } => FailureReason.InvalidTarget,
        _ => FailureReason.StoreUnavailable,
    };

    private string Code => (error as AmazonServiceException)?.ErrorCode ?? "";

    /// <summary>An HttpRequestException has the status with which a proxy has refused a tunnel.</summary>
    private HttpStatusCode? Status => (error as AmazonServiceException)?.StatusCode ?? (error as HttpRequestException)?.StatusCode;

    private string Skew => storeAhead.Duration().TotalMinutes < 1
        ? "differs from"
        : $"is {storeAhead.Duration().TotalMinutes:0} minutes {(storeAhead > TimeSpan.Zero ? "behind" : "ahead of")}";

    /// <summary>The text may quote a key.</summary>
    public string Explain(TimeSpan idleTimeout) => Reason switch
    {
        FailureReason.ClockSkew => $"the clock of colo-backup's node {Skew} the store's ({Code}). Correct the wrong clock",
        FailureReason.ObjectArchived =>
            $"the object is archived ({Code}). Restore the repository's objects in the store, and exempt them from its lifecycle rules",
        _ when IsSilence => $"the server was silent for {new Duration(idleTimeout)} (--s3-idle-timeout)",
        _ when Status == HttpStatusCode.ProxyAuthenticationRequired => "the proxy requires another user or password",
        _ when Code.Length > 0 => $"{Code}: {error.Message}",
        _ => Cause.Of(error),
    };

    private static bool IsTimeout(Exception? e) =>
        e is TimeoutException or OperationCanceledException || (e is not null && IsTimeout(e.InnerException));
}
