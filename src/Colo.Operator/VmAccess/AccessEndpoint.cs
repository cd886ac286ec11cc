using System.Net;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using Colo.Operator.Vms;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Operator.VmAccess;

/// <summary>Checks a user's request for a session, and connects it to the VM's primary. It needs no state of the leader.</summary>
internal sealed partial class AccessEndpoint(
    IKubernetes api, ApiRegistration registration, AgentTunnels tunnels, OperatorOptions options, ILogger<AccessEndpoint> log)
{
    private readonly SessionShares shares = new();
    private readonly ResourceClient<ProtectedVirtualMachine> vms = new(api, VmWatch.Type);

    public async Task ServeAsync(HttpContext context, ObjectKey vm, VmChannel channel)
    {
        try
        {
            string user = await AuthorizeAsync(context, vm, channel);
            (string uid, VmInstance primary) = await FindPrimaryAsync(vm, context.RequestAborted);
            if (!context.WebSockets.IsWebSocketRequest)
            {
                throw new AccessRefusedException(HttpStatusCode.BadRequest, "this subresource needs a WebSocket");
            }

            using IDisposable share = shares.Take(primary.Node, vm);
            await tunnels.RelayAsync(
                primary.Node,
                new() { VmUid = uid, Token = primary.Token, Channel = channel },
                () =>
                {
                    Connected(log, vm, user, channel);
                    return context.WebSockets.AcceptWebSocketAsync();
                },
                context.RequestAborted);
        }
        catch (Exception e) when (e is AccessRefusedException or ApiException or HttpOperationException or HttpRequestException)
        {
            HttpStatusCode code = (e as AccessRefusedException)?.Code ?? HttpStatusCode.BadGateway;
            context.Response.StatusCode = (int)code;
            await context.Response.WriteAsJsonAsync(
                new { apiVersion = "v1", kind = "Status", status = "Failure", code = (int)code, reason = $"{code}", message = e.Message },
                context.RequestAborted);
        }
    }

    /// <summary>
    /// The API server has only checked `get`, because a WebSocket starts with a GET. A role that may read everything must not type into a
    /// guest, so this requires `create`.
    /// </summary>
    private async Task<string> AuthorizeAsync(HttpContext context, ObjectKey vm, VmChannel channel)
    {
        if (context.Connection.ClientCertificate is null || registration.Proxy.UserOf(context.Request.Headers) is not { } request)
        {
            throw new AccessRefusedException(HttpStatusCode.Unauthorized, "the request lacks the API server's front-proxy credentials");
        }

        string subresource = VmAccessApi.SubresourceOf(channel);
        request.ResourceAttributes = new()
        {
            Verb = "create",
            Group = VmAccessApi.Group,
            Version = ReplicatedVolume.Version,
            Resource = ProtectedVirtualMachine.Plural,
            Subresource = subresource,
            NamespaceProperty = vm.Namespace,
            Name = vm.Name,
        };
        V1SubjectAccessReview review =
            await api.AuthorizationV1.CreateSubjectAccessReviewAsync(new() { Spec = request }, cancellationToken: context.RequestAborted);
        string user = Printable.Of(request.User);
        return review.Status.Allowed
            ? user
            : throw new AccessRefusedException(
                HttpStatusCode.Forbidden,
                $"User \"{user}\" cannot create resource \"{ProtectedVirtualMachine.Plural}/{subresource}\" "
                + $"in API group \"{VmAccessApi.Group}\" for the VM {vm}");
    }

    private async Task<(string Uid, VmInstance Primary)> FindPrimaryAsync(ObjectKey key, CancellationToken token)
    {
        bool isManaged = options.WatchNamespaces.Count == 0 || options.WatchNamespaces.Contains(key.Namespace, StringComparer.Ordinal);
        ProtectedVirtualMachine vm = (isManaged ? await vms.FindAsync(key, token) : null)?.Value
            ?? throw new AccessRefusedException(HttpStatusCode.NotFound, $"the operator manages no VM {key}");
        return vm.Status?.Record.Primary is { } primary
            ? (vm.Metadata.Uid!, primary)
            : throw new AccessRefusedException(HttpStatusCode.Conflict, $"{key.Name} does not run. {vm.Status?.Message}");
    }

    [LoggerMessage(2461, LogLevel.Information, "VM {Vm}: {User} connected to {Channel}")]
    private static partial void Connected(ILogger log, ObjectKey vm, string user, VmChannel channel);
}
