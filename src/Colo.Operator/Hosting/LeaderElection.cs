using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Hosting;

/// <summary>
/// The election shares the operator's client. Its request each second finds a dead API server before a failover needs the connection.
/// </summary>
internal sealed class LeaderElection
{
    public const string LeaseName = "colo-operator";

    /// <summary>The agents' heartbeat interval of one second, plus a margin for delays.</summary>
    private static readonly TimeSpan AgentsCadence = TimeSpan.FromSeconds(2);

    /// <summary>The longest pause before a new connection to an agent, and the timeout of the attempt before it.</summary>
    private static readonly TimeSpan ReconnectTime = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan ReconnectCheck = TimeSpan.FromMilliseconds(50);

    private readonly AgentWatcher agents;
    private readonly TimeProvider time;
    private readonly LeaderElectionService? service;

    public LeaderElection(IKubernetes api, OperatorOptions options, AgentWatcher agents, TimeProvider time, ILogger<LeaderElection> log)
    {
        (this.agents, this.time) = (agents, time);
        if (!options.LeaderElect)
        {
            return;
        }

        TimeSpan retry = options.LeaderLease / 6;
        TimeSpan together = Together(retry);
        LeaderElectionOptions election = new()
        {
            Namespace = options.Namespace,
            Name = LeaseName,
            Identity = options.Identity,
            LeaseDuration = options.LeaderLease,
            RenewDeadline = options.LeaderLease * 2 / 3,
            RetryPeriod = retry,
            ShutdownGrace = TimeSpan.FromSeconds(5),
            IsHolderGone = (holder, silent) => HasDiedWithItsNode(holder, silent, agents, together),
        };

        // LeadingService stops the process, so the callback does nothing.
        service = new(api, election, time, log, _ => { });
    }

    public bool IsLeader => service?.IsLeader ?? true;

    public Task RunAsync(Func<CancellationToken, Task> lead, CancellationToken token) => service?.RunAsync(lead, token) ?? lead(token);

    /// <summary>Completes when this process may act. After an outage of the whole network, the agents first get time to answer.</summary>
    public async Task WaitUntilLeadingAsync(CancellationToken token)
    {
        while (service is not null)
        {
            await service.WaitUntilLeadingAsync(token);
            if (service.LeadsFor >= ReconnectTime || !IsReconnecting([.. agents.Nodes.Select(agents.Describe)]))
            {
                return;
            }

            await Task.Delay(ReconnectCheck, time, token);
        }
    }

    /// <summary>
    /// If the leader and the agent on its node stop together, the node has failed. Guests may be waiting, so a standby does not wait for
    /// the Lease to expire. A leader that is still alive does no harm, because records change only by compare-and-swap.
    /// </summary>
    /// <param name="holder">NAME@NODE. The result is false without a node, or if its agent never reported.</param>
    /// <param name="silent">Time since the last observed renewal of the Lease.</param>
    /// <param name="together">Maximum time between the two last heartbeats.</param>
    internal static bool HasDiedWithItsNode(string holder, TimeSpan silent, AgentWatcher agents, TimeSpan together)
    {
        int at = holder.LastIndexOf('@');
        return at > 0 && agents.Describe(holder[(at + 1)..]) is { Answers: false, Status: not null } agent
            && agent.SilentFor - silent <= together;
    }

    /// <summary>
    /// True if an agent is silent, and most were a moment ago. This process was then probably cut off, and that agent may be healthy.
    /// </summary>
    internal static bool IsReconnecting(IReadOnlyCollection<AgentNode> nodes) =>
        nodes.Any(node => !node.Answers) && nodes.Count(node => node.AnswersFor < ReconnectTime) * 2 > nodes.Count;

    /// <summary>A renewal is observed up to one poll late, so a dead leader's Lease appears to stop later than its agent.</summary>
    private static TimeSpan Together(TimeSpan retry) => (retry * LeaderElectionOptions.Jitter) + AgentsCadence;
}
