using System.Net;
using System.Net.Http.Json;
using System.Text.Json;

namespace Colo.Kubernetes;

/// <summary>
/// Limits the replies that the client library's generated methods read, and removes managedFields. A larger reply becomes the status 413.
/// So those methods can neither list much nor watch. Use <see cref="ResourceClient{T}"/> and <see cref="Informer{T}"/> for that.
/// </summary>
public sealed class ReplyLimit(int maxBytes) : DelegatingHandler
{
    /// <summary>Marks a request whose sender limits the reply itself.</summary>
    internal static readonly HttpRequestOptionsKey<bool> IsLimited = new("Colo.IsLimited");

    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        HttpResponseMessage response = await base.SendAsync(request, cancellationToken);
        if (request.Options.TryGetValue(IsLimited, out _))
        {
            return response;
        }

        using (response)
        {
            (HttpStatusCode code, HttpContent content) = await LimitAsync(response, cancellationToken);
            return new(code) { Content = content, RequestMessage = request, Headers = { RetryAfter = response.Headers.RetryAfter } };
        }
    }

    private async Task<(HttpStatusCode Code, HttpContent Content)> LimitAsync(HttpResponseMessage response, CancellationToken token)
    {
        if (response.Content.Headers is not { ContentType.MediaType: "application/json", ContentLength: not 0 })
        {
            return (response.StatusCode, With(await ApiRequests.ReadErrorAsync(response, token)));
        }

        using ObjectScanner scanner = new(maxBytes, []);
        using JsonBody body = new(response, Timeout.InfiniteTimeSpan, TimeProvider.System);
        try
        {
            await body.ReadAsync(scanner, token);
            await body.SkipRestAsync(token);
        }
        catch (Exception e) when (e is JsonException or EndOfStreamException)
        {
            // The caller's parser reports it.
        }

        return scanner.Excess is { } excess
            ? (HttpStatusCode.RequestEntityTooLarge, JsonContent.Create(new { kind = "Status", message = excess }))
            : (response.StatusCode, With(scanner.Json.ToArray()));

        ByteArrayContent With(byte[] bytes) => new(bytes) { Headers = { ContentType = response.Content.Headers.ContentType } };
    }
}
