using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;

namespace Colo.Operator.Hosting;

/// <summary>Leader election uses a separate connection, so that a busy leader can still renew its Lease.</summary>
internal sealed class LeaderElection : IDisposable
{
    public const string LeaseName = "colo-operator";

    /// <summary>The agents' heartbeat interval of one second, plus a margin for delays.</summary>
    private static readonly TimeSpan AgentsCadence = TimeSpan.FromSeconds(2);

    private readonly k8s.Kubernetes? api;
    private readonly LeaderElectionService? service;

    public LeaderElection(OperatorOptions options, ClusterWatch cluster, TimeProvider time, ILogger<LeaderElection> log)
    {
        if (!options.LeaderElect)
        {
            return;
        }

        api = KubernetesConnection.Open(Kubeconfig.Find(options.Kubeconfig));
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
            IsHolderGone = (holder, silent) => HasDiedWithItsNode(holder, silent, cluster.Agents, together),
        };

        // LeadingService stops the process, so the callback does nothing.
        service = new(api, election, time, log, _ => { });
    }

    public bool IsLeader => service?.IsLeader ?? true;

    public Task RunAsync(Func<CancellationToken, Task> lead, CancellationToken token) => service?.RunAsync(lead, token) ?? lead(token);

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

    public void Dispose() => api?.Dispose();

    /// <summary>A renewal is observed up to one poll late, so a dead leader's Lease appears to stop later than its agent.</summary>
    private static TimeSpan Together(TimeSpan retry) => (retry * LeaderElectionOptions.Jitter) + AgentsCadence;
}
