using System.Net;
using System.Net.WebSockets;
using k8s;

namespace Colo.Kubernetes;

/// <summary>Opens a subresource that is a stream of binary WebSocket messages.</summary>
public static class ApiWebSocket
{
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromSeconds(3);

    /// <exception cref="ApiException">If the server has refused, the message is only its reason.</exception>
    public static async Task<Stream> OpenAsync(IKubernetes api, string path, TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        using HttpMessageInvoker invoker = new(new Handshake((k8s.Kubernetes)api));
        UriBuilder address = new(new Uri(api.BaseUri, path)) { Scheme = api.BaseUri.Scheme == Uri.UriSchemeHttps ? "wss" : "ws" };
        ClientWebSocket socket = new();
        try
        {
            await socket.ConnectAsync(address.Uri, invoker, limit.Token);
            return WebSocketStream.Create(socket, WebSocketMessageType.Binary, CloseTimeout);
        }
        catch (Exception e) when (e is WebSocketException or OperationCanceledException)
        {
            socket.Dispose();
            token.ThrowIfCancellationRequested();
            throw e.InnerException as ApiException ?? new ApiException(ApiErrorKind.Unreachable, $"no answer to GET {path}", inner: e);
        }
    }

    /// <summary>Adds the client's credentials, and keeps the reason for a refusal, which ClientWebSocket would discard.</summary>
    private sealed class Handshake(k8s.Kubernetes client) : HttpMessageHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            if (client.Credentials is { } credentials)
            {
                await credentials.ProcessHttpRequestAsync(request, cancellationToken);
            }

            HttpResponseMessage response =
                await client.HttpClient.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, cancellationToken);
            if (response.StatusCode == HttpStatusCode.SwitchingProtocols)
            {
                return response;
            }

            using (response)
            {
                int code = (int)response.StatusCode;
                ApiStatus status = ApiStatus.Parse(await ApiRequests.ReadErrorAsync(response, cancellationToken));
                throw new ApiException(
                    ApiException.KindOf(code, status.Reason), status.Message ?? $"{code} {response.ReasonPhrase}", code, status.Reason);
            }
        }
    }
}
