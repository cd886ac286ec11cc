using System.Net;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.Operator.VmAccess;

/// <summary>
/// Relays sessions to agents. Each has its own connection, because a guest that stops reading would fill the HTTP/2 window of a shared one.
/// That would block the calls of a failover.
/// </summary>
internal sealed class AgentTunnels(AgentWatcher agents, AgentTls? tls = null)
{
    /// <summary>An agent accepts 32 connections of one operator. The rest is reserved for the volumes.</summary>
    private const int MaxPerNode = 24;

    /// <summary>The users of one VM must not take all sessions of its node.</summary>
    private const int MaxPerVm = 8;

    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Time in which the user's last bytes can reach the guest.</summary>
    private static readonly TimeSpan DrainTimeout = TimeSpan.FromSeconds(2);

    private readonly Lock guard = new();
    private readonly List<(string Node, string VmUid)> open = [];

    /// <param name="accept">Called when the guest is connected. Returns the user's side.</param>
    /// <exception cref="AccessRefusedException">Only before <paramref name="accept"/> is called.</exception>
    public async Task RelayAsync(string node, VmTarget target, Func<Task<Stream>> accept, CancellationToken token)
    {
        Enter(node, target.VmUid);
        try
        {
            using GrpcChannel channel = ChannelTo(node);
            using AsyncDuplexStreamingCall<VmChunk, VmChunk> call =
                new Contracts.Agent.AgentClient(channel).ConnectVm(cancellationToken: token);
            await OpenAsync(call, node, target, token);
            await using Stream user = await accept();
            Task fromGuest = ByteRelay.CopyAsync(call.ResponseStream, user, token);
            await Task.WhenAny(fromGuest, ByteRelay.CopyAsync(user, call.RequestStream, token));
            await fromGuest.WaitAsync(DrainTimeout, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            lock (guard)
            {
                open.Remove((node, target.VmUid));
            }
        }
    }

    private void Enter(string node, string vmUid)
    {
        lock (guard)
        {
            if (open.Count(session => session.VmUid == vmUid) >= MaxPerVm || open.Count(session => session.Node == node) >= MaxPerNode)
            {
                throw new AccessRefusedException(
                    HttpStatusCode.TooManyRequests, $"too many sessions are open. A VM can have {MaxPerVm}, and a node {MaxPerNode}");
            }

            open.Add((node, vmUid));
        }
    }

    private GrpcChannel ChannelTo(string node)
    {
        if (agents.Describe(node).Address is not { } address || !AgentConnection.IsValidAddress(address, needsTls: true))
        {
            throw new AccessRefusedException(HttpStatusCode.BadGateway, $"the agent on {node} has no known TCP address");
        }

        return GrpcChannel.ForAddress($"{(tls is null ? "http" : "https")}://{address}", new()
        {
            HttpHandler = new SocketsHttpHandler
            {
                SslOptions = tls?.For(node) ?? new(),
                AllowAutoRedirect = false,
                ConnectTimeout = AnswerTimeout,
                KeepAlivePingDelay = AnswerTimeout,
                KeepAlivePingTimeout = AnswerTimeout,
            },
            CompressionProviders = [],
            DisposeHttpClient = true,
            MaxReceiveMessageSize = 2 * ByteRelay.ChunkBytes,
        });
    }

    private static async Task OpenAsync(
        AsyncDuplexStreamingCall<VmChunk, VmChunk> call, string node, VmTarget target, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(AnswerTimeout);
        try
        {
            // If the write fails, the reply has the reason.
            await call.RequestStream.WriteAsync(new() { Target = target }, limit.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await call.ResponseStream.MoveNext(limit.Token);
        }
        catch (RpcException e)
        {
            throw new AccessRefusedException(HttpStatusCode.BadGateway, e.StatusCode switch
            {
                StatusCode.FailedPrecondition => Printable.Of(e.Status.Detail, VolumeStatus.MaxTextLength),
                StatusCode.Unimplemented => $"the agent on {node} is of an older version. Upgrade it",
                _ => $"the agent on {node} does not answer ({e.StatusCode})",
            });
        }
    }
}
