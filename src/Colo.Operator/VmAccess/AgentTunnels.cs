using System.Net;
using System.Net.WebSockets;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.Operator.VmAccess;

/// <summary>
/// Relays sessions to agents. Each has its own connection, because a guest that stops reading would fill the HTTP/2 window of a shared one.
/// That would block the calls of a failover.
/// </summary>
internal sealed class AgentTunnels(AgentWatcher agents, TimeProvider time, AgentTls? tls = null)
{
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(10);

    /// <param name="accept">Called when the guest is connected. Returns the user's side.</param>
    /// <exception cref="AccessRefusedException">Only before <paramref name="accept"/> is called.</exception>
    public async Task RelayAsync(SessionRoute route, Func<Task<WebSocket>> accept, CancellationToken token)
    {
        using GrpcChannel channel = ChannelTo(route.Node);
        Contracts.Agent.AgentClient agent = new(channel);
        using AsyncDuplexStreamingCall<VmChunk, VmChunk> call = route.Start switch
        {
            { Target: not null } => agent.ConnectVm(cancellationToken: token),
            { Snapshot: not null } => agent.ServeSnapshot(cancellationToken: token),
            _ => agent.Upload(cancellationToken: token),
        };
        await OpenAsync(call, route.Node, route.Start, token);
        await Session.RelayAsync(await accept(), call.ResponseStream, call.RequestStream, time, token);
    }

    /// <summary>Lets the operator itself use a session with a VM. The session ends when <paramref name="use"/> returns.</summary>
    /// <exception cref="AccessRefusedException">The session cannot be opened.</exception>
    public async Task<T> UseAsync<T>(
        string node, VmTarget target, Func<AsyncDuplexStreamingCall<VmChunk, VmChunk>, Task<T>> use, CancellationToken token)
    {
        using GrpcChannel channel = ChannelTo(node);
        using AsyncDuplexStreamingCall<VmChunk, VmChunk> call =
            new Contracts.Agent.AgentClient(channel).ConnectVm(cancellationToken: token);
        await OpenAsync(call, node, new() { Target = target }, token);
        return await use(call);
    }

    /// <exception cref="AccessRefusedException">The agent does not answer.</exception>
    public async Task<Usage> ReadUsageAsync(string node, UsageRequest subject, CancellationToken token)
    {
        using GrpcChannel channel = ChannelTo(node);
        try
        {
            CallOptions options = new(deadline: DateTime.UtcNow + AnswerTimeout, cancellationToken: token);
            return await new Contracts.Agent.AgentClient(channel).ReadUsageAsync(subject, options);
        }
        catch (RpcException e)
        {
            throw RefusalOf(node, e);
        }
    }

    /// <exception cref="AccessRefusedException">The agent's address is unknown.</exception>
    public GrpcChannel ChannelTo(string node)
    {
        if (agents.Describe(node).Address is not { } address || !AgentConnection.IsValidAddress(address, needsTls: true))
        {
            throw new AccessRefusedException(HttpStatusCode.BadGateway, $"the agent on {node} has no known TCP address");
        }

        return new GrpcTarget(address)
        {
            Tls = tls?.For(node),
            ConnectTimeout = AnswerTimeout,
            PingTimeout = AnswerTimeout,
            MaxReplyBytes = 2 * ByteRelay.ChunkBytes,
        }.OpenChannel();
    }

    private static async Task OpenAsync(
        AsyncDuplexStreamingCall<VmChunk, VmChunk> call, string node, VmChunk start, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(AnswerTimeout);
        try
        {
            await ByteRelay.StartAsync(call, start, limit.Token);
        }
        catch (RpcException e)
        {
            throw RefusalOf(node, e);
        }
    }

    private static AccessRefusedException RefusalOf(string node, RpcException e) => new(HttpStatusCode.BadGateway, e.StatusCode switch
    {
        StatusCode.FailedPrecondition => Printable.Of(Cause.Of(e), VolumeStatus.MaxTextLength),
        StatusCode.Unimplemented => $"the agent on {node} is of an older version",
        _ => $"the agent on {node} does not answer ({e.StatusCode})",
    });
}
