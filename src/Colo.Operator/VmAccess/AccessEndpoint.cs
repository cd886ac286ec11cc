using System.Net;
using Colo.Contracts;
using Colo.Kubernetes;
using Google.Protobuf;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Operator.VmAccess;

/// <summary>Checks a user's request for a session, and connects it to an agent. It needs no state of the leader.</summary>
internal sealed partial class AccessEndpoint(
    IKubernetes api, ApiRegistration registration, AgentTunnels tunnels, ILogger<AccessEndpoint> log)
{
    private readonly SessionShares shares = new();

    public async Task ServeAsync(HttpContext context, ObjectKey key, Subresource subresource)
    {
        try
        {
            string user = await AuthorizeAsync(context, key, subresource);
            if (!context.WebSockets.IsWebSocketRequest && subresource.DescribeAsync is { } describe)
            {
                await context.Response.WriteAsJsonAsync(
                    await describe(key, context.RequestAborted), VolumeDocument.JsonOptions, context.RequestAborted);
                return;
            }

            SessionRoute route = await subresource.RouteAsync(key, context.RequestAborted);
            using IDisposable share = shares.Take(route.Node, key);
            if (route.Usage is { } subject)
            {
                context.Response.ContentType = "application/json";
                Usage usage = await tunnels.ReadUsageAsync(route.Node, subject, context.RequestAborted);
                await context.Response.WriteAsync(JsonFormatter.Default.Format(usage), context.RequestAborted);
                return;
            }

            if (!context.WebSockets.IsWebSocketRequest)
            {
                throw new AccessRefusedException(HttpStatusCode.BadRequest, "this subresource needs a WebSocket");
            }

            await tunnels.RelayAsync(
                route,
                () =>
                {
                    if (route.Start.Target is { } vm)
                    {
                        Connected(log, key, user, vm.Channel);
                    }
                    else
                    {
                        Opened(log, subresource.Kind, key, user, subresource.Name);
                    }

                    return context.WebSockets.AcceptWebSocketAsync();
                },
                context.RequestAborted);
        }
        catch (Exception e) when (e is AccessRefusedException or ApiException or HttpOperationException or HttpRequestException)
        {
            HttpStatusCode code = (e as AccessRefusedException)?.Code ?? HttpStatusCode.BadGateway;
            context.Response.StatusCode = (int)code;
            string message = e is HttpRequestException ? Cause.Of(e) : e.Message;
            await context.Response.WriteAsJsonAsync(
                new { apiVersion = "v1", kind = "Status", status = "Failure", code = (int)code, reason = $"{code}", message },
                context.RequestAborted);
        }
    }

    /// <summary>The API server has only checked `get`.</summary>
    private async Task<string> AuthorizeAsync(HttpContext context, ObjectKey key, Subresource subresource)
    {
        if (context.Connection.ClientCertificate is null || registration.Proxy.UserOf(context.Request.Headers) is not { } request)
        {
            throw new AccessRefusedException(HttpStatusCode.Unauthorized, "the request lacks the API server's front-proxy credentials");
        }

        request.ResourceAttributes = new()
        {
            Verb = subresource.Verb,
            Group = VmAccessApi.Group,
            Version = ReplicatedVolume.Version,
            Resource = subresource.Plural,
            Subresource = subresource.Name,
            NamespaceProperty = key.Namespace,
            Name = key.Name,
        };
        V1SubjectAccessReview review =
            await api.AuthorizationV1.CreateSubjectAccessReviewAsync(new() { Spec = request }, cancellationToken: context.RequestAborted);
        string user = Printable.Of(request.User);
        return review.Status.Allowed
            ? user
            : throw new AccessRefusedException(
                HttpStatusCode.Forbidden,
                $"User \"{user}\" cannot {subresource.Verb} resource \"{subresource.Plural}/{subresource.Name}\" "
                + $"in API group \"{VmAccessApi.Group}\" for {key}");
    }

    [LoggerMessage(2461, LogLevel.Information, "VM {Vm}: {User} connected to {Channel}")]
    private static partial void Connected(ILogger log, ObjectKey vm, string user, VmChannel channel);

    [LoggerMessage(2462, LogLevel.Information, "{Kind} {Name}: {User} connected to its {Subresource}")]
    private static partial void Opened(ILogger log, string kind, ObjectKey name, string user, string subresource);
}
