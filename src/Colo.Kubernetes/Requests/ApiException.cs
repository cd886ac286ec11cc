namespace Colo.Kubernetes;

public enum ApiErrorKind
{
    /// <summary>The connection failed or timed out. A write may or may not have been applied.</summary>
    Unreachable,

    /// <summary>408 or 5xx. Retry.</summary>
    Unavailable,

    /// <summary>429. Retry later.</summary>
    TooManyRequests,

    NotFound,

    /// <summary>409. The object has changed since it was read.</summary>
    Conflict,

    AlreadyExists,

    /// <summary>422. Validation or a test of a JSON patch failed.</summary>
    Invalid,

    /// <summary>410. The resource version was compacted. List again.</summary>
    Expired,

    Unauthorized,

    Forbidden,

    /// <summary>Any other 4xx. A retry would fail too.</summary>
    Rejected,

    /// <summary>The object or list exceeds a limit of its <see cref="ResourceType{T}"/>. A write has been applied.</summary>
    TooLong,

    Malformed,
}

/// <summary>The API server rejected a request or did not respond. Cancellation by the caller never throws this.</summary>
public sealed class ApiException(ApiErrorKind kind, string message, int? statusCode = null, string? reason = null, Exception? inner = null)
    : IOException(message, inner)
{
    public ApiErrorKind Kind => kind;

    public int? StatusCode => statusCode;

    public string? Reason => reason;

    public TimeSpan? RetryAfter { get; init; }

    public bool IsTransient => Kind is ApiErrorKind.Unreachable or ApiErrorKind.Unavailable or ApiErrorKind.TooManyRequests;

    internal static ApiErrorKind KindOf(int status, string? reason) => status switch
    {
        401 => ApiErrorKind.Unauthorized,
        403 => ApiErrorKind.Forbidden,
        404 => ApiErrorKind.NotFound,
        408 => ApiErrorKind.Unavailable,
        409 => reason == "AlreadyExists" ? ApiErrorKind.AlreadyExists : ApiErrorKind.Conflict,
        410 => ApiErrorKind.Expired,
        422 => ApiErrorKind.Invalid,
        429 => ApiErrorKind.TooManyRequests,
        >= 500 => ApiErrorKind.Unavailable,
        _ => ApiErrorKind.Rejected,
    };
}
