using System.Net.Security;
using Colo.Contracts;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Grpc.Net.Client;

namespace Colo.Control;

/// <summary>gRPC to one agent at <c>unix:/path</c> or <c>host:port</c>. Each call has a deadline and is not retried.</summary>
public sealed class AgentConnection : IDisposable
{
    private static readonly TimeSpan ReplyTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PingTimeout = TimeSpan.FromSeconds(2);

    private readonly GrpcChannel channel;

    /// <param name="tls">TLS is off if this is null or the address is a unix socket.</param>
    /// <param name="received">Gets each message's size before parsing.</param>
    public AgentConnection(string address, SslClientAuthenticationOptions? tls = null, Action<int>? received = null)
    {
        Address = address;
        channel = new GrpcTarget(address)
        {
            Tls = tls,
            ConnectTimeout = ReplyTimeout,
            PingTimeout = PingTimeout,
            MaxReplyBytes = ReportLimits.MaxMessageBytes,
            AddsConnections = true,
        }.OpenChannel(handler => new SmallReplyHandler(handler));
        Client = new Contracts.Agent.AgentClient(channel.Intercept(new ReplyCheck(received)));
    }

    public string Address { get; }

    public Contracts.Agent.AgentClient Client { get; }

    /// <summary>A unix socket has no TLS, so it is invalid if TLS is needed.</summary>
    public static bool IsValidAddress(string address, bool needsTls) => address.StartsWith(GrpcTarget.UnixPrefix, StringComparison.Ordinal)
        ? !needsTls
        : address.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '-' or '_' or ':' or '[' or ']')
            && Uri.TryCreate($"http://{address}", UriKind.Absolute, out _);

    public async Task<bool> AnswersAsync(CancellationToken token)
    {
        try
        {
            await Client.StatusAsync(new StatusRequest(), deadline: DateTime.UtcNow + ReplyTimeout, cancellationToken: token);
            return true;
        }
        catch (RpcException) when (!token.IsCancellationRequested)
        {
            return false;
        }
    }

    public void Dispose() => channel.Dispose();
}
