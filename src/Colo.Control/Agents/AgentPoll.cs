using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <param name="Reply">Null if the agent did not answer in time. An agent without the volume returns a reply with no volumes.</param>
internal readonly record struct AgentPoll(StatusReply? Reply, string Fault)
{
    /// <param name="uid">Empty: all volumes.</param>
    public static async Task<AgentPoll> RunAsync(Contracts.Agent.AgentClient client, string uid, TimeSpan bound, CancellationToken token)
    {
        try
        {
            return new(
                await client.StatusAsync(new StatusRequest { Uid = uid }, deadline: DateTime.UtcNow + bound, cancellationToken: token), "");
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return new(new StatusReply(), "");
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException && !token.IsCancellationRequested)
        {
            return new(null, FaultOf(e));
        }
    }

    public static string FaultOf(Exception e) => ReportCheck.Cut(Cause.Of(e));
}
