using System.Buffers;
using System.Net;
using System.Net.Http.Headers;
using System.Reflection;
using System.Text.Json;
using Colo.Contracts;
using k8s;
using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>Sends raw requests with the connection and credentials of one client. Failures throw <see cref="ApiException"/>.</summary>
internal sealed class ApiRequests(IKubernetes client, TimeProvider time)
{
    /// <summary>The body of an error is one Status object.</summary>
    private const int MaxErrorBytes = 64 << 10;

    /// <summary>STREAM_CLOSED of RFC 9113.</summary>
    private const long StreamClosed = 5;

    private const int MaxAttemptsAfterStreamClosed = 4;

    /// <summary>Shows in audit logs and as field manager.</summary>
    private static readonly ProductInfoHeaderValue UserAgent = new(
        Assembly.GetEntryAssembly()?.GetName().Name ?? "unknown", Assembly.GetEntryAssembly()?.GetName().Version?.ToString() ?? "0");

    private readonly k8s.Kubernetes client = client as k8s.Kubernetes
        ?? throw new ArgumentException("must be a k8s.Kubernetes, which provides the HttpClient", nameof(client));

    /// <summary>A disposed client sets its property to null. This reference throws ObjectDisposedException instead.</summary>
    private readonly HttpClient http = ((k8s.Kubernetes)client).HttpClient;

    /// <summary>Reads a reply of one object into <paramref name="reply"/>.</summary>
    public Task<ObjectScanner> ReadAsync(
        HttpMethod method, string path, HttpContent? content, TimeSpan timeout, ObjectScanner reply, CancellationToken token) =>
        WithinAsync(method, path, timeout, token, async limit =>
        {
            try
            {
                using JsonBody body = new(await SendAsync(method, path, content, limit), Timeout.InfiniteTimeSpan, time);
                await body.ReadAsync(reply, limit);
                await body.SkipRestAsync(limit);
                return reply;
            }
            catch (Exception e) when (e is JsonException or EndOfStreamException)
            {
                throw new ApiException(ApiErrorKind.Malformed, $"{method} {path}: not readable: {e.Message}", inner: e);
            }
        });

    public Task<JsonBody> OpenAsync(string path, TimeSpan timeout, TimeSpan idle, CancellationToken token) => WithinAsync(
        HttpMethod.Get, path, timeout, token, async limit => new JsonBody(await SendAsync(HttpMethod.Get, path, null, limit), idle, time));

    public Task<byte[]> ReadBytesAsync(string path, TimeSpan timeout, int maxBytes, CancellationToken token) =>
        WithinAsync(HttpMethod.Get, path, timeout, token, async limit =>
        {
            using HttpResponseMessage response = await SendAsync(HttpMethod.Get, path, null, limit);
            byte[] body = await ReadStartAsync(response, maxBytes + 1, limit);
            return body.Length > maxBytes
                ? throw new ApiException(ApiErrorKind.TooLong, $"the answer is longer than {maxBytes} bytes")
                : body;
        });

    public static Task<byte[]> ReadErrorAsync(HttpResponseMessage response, CancellationToken token) =>
        ReadStartAsync(response, MaxErrorBytes, token);

    /// <summary>Our own timeout counts too. It appears as a cancellation that the caller did not request.</summary>
    public static bool IsTransportFailure(Exception e, CancellationToken callers) =>
        e is not ApiException
        && (e is HttpRequestException or IOException or ObjectDisposedException
            || (e is OperationCanceledException && !callers.IsCancellationRequested));

    private static async Task<byte[]> ReadStartAsync(HttpResponseMessage response, int maxBytes, CancellationToken token)
    {
        using IMemoryOwner<byte> buffer = MemoryPool<byte>.Shared.Rent(maxBytes);
        await using Stream body = await response.Content.ReadAsStreamAsync(token);
        int length = await body.ReadAtLeastAsync(buffer.Memory[..maxBytes], maxBytes, throwOnEndOfStream: false, token);
        return buffer.Memory[..length].ToArray();
    }

    private async Task<T> WithinAsync<T>(
        HttpMethod method, string path, TimeSpan timeout, CancellationToken token, Func<CancellationToken, Task<T>> request)
    {
        using CancellationTokenSource limit = new(timeout, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, token);
        try
        {
            return await request(either.Token);
        }
        catch (Exception e) when (IsTransportFailure(e, token))
        {
            throw new ApiException(ApiErrorKind.Unreachable, $"no answer to {method} {path}: {Cause.Of(e)}", inner: e);
        }
    }

    private async Task<HttpResponseMessage> SendAsync(HttpMethod method, string path, HttpContent? content, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                return await SendOnceAsync(method, path, content, token);
            }
            catch (Exception e) when (
                e.GetBaseException() is HttpProtocolException { ErrorCode: StreamClosed } && attempt < MaxAttemptsAfterStreamClosed)
            {
                // The server has refused the request before its body arrived, so nothing was written. It answers the late body with this
                // error, and HttpClient then discards the refusal with its reason.
            }
        }
    }

    private async Task<HttpResponseMessage> SendOnceAsync(HttpMethod method, string path, HttpContent? content, CancellationToken token)
    {
        // Disposing the request would dispose the content, which the caller owns.
        HttpRequestMessage request = new(method, new Uri(client.BaseUri, path))
        {
            Content = content,
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionOrLower,
        };
        request.Options.Set(ReplyLimit.IsLimited, true);
        request.Headers.Accept.Add(new MediaTypeWithQualityHeaderValue("application/json"));
        request.Headers.UserAgent.Add(UserAgent);
        if (client.Credentials is { } credentials)
        {
            await credentials.ProcessHttpRequestAsync(request, token);
        }

        HttpResponseMessage response = await http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, token);
        if (response.IsSuccessStatusCode)
        {
            return response;
        }

        using (response)
        {
            throw await RefusalAsync(method, path, response, token);
        }
    }

    private static async Task<ApiException> RefusalAsync(
        HttpMethod method, string path, HttpResponseMessage response, CancellationToken token)
    {
        int code = (int)response.StatusCode;
        ApiStatus status = ApiStatus.Parse(await ReadErrorAsync(response, token));
        string message = status.Message ?? response.ReasonPhrase ?? string.Empty;
        return new ApiException(ApiException.KindOf(code, status.Reason), $"{method} {path}: {code} {message}", code, status.Reason)
        {
            RetryAfter = response.Headers.RetryAfter?.Delta ?? status.RetryAfter,
        };
    }
}

internal readonly record struct ApiStatus(int? Code, string? Reason, string? Message, V1StatusDetails? Details)
{
    public TimeSpan? RetryAfter => Details?.RetryAfterSeconds is { } seconds ? TimeSpan.FromSeconds(seconds) : null;

    /// <summary>The answer of a proxy is no Status, and gives an empty one.</summary>
    public static ApiStatus Parse(ReadOnlySpan<byte> json)
    {
        try
        {
            return JsonSerializer.Deserialize<ApiStatus>(json, JsonSerializerOptions.Web);
        }
        catch (JsonException)
        {
            return default;
        }
    }
}
