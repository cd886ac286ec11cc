using k8s.Models;

namespace Colo.Contracts;

/// <summary>The effect of a failed node on the control plane. These are the reasons of the condition ControlPlaneSurvives.</summary>
/// <remarks>Ordered from best to worst.</remarks>
public enum ControlPlaneRisk
{
    /// <summary>The condition is True. The control plane runs on other nodes, or has enough members.</summary>
    NoCriticalNode,

    /// <summary>The condition is Unknown. The Nodes do not show all API servers, or all members of the datastore.</summary>
    LayoutUnknown,

    /// <summary>The condition is False. etcd has no majority without a node of the volume.</summary>
    EtcdMajority,

    /// <summary>The condition is False. A node of the volume runs the only API server.</summary>
    OnlyApiServer,
}

/// <summary>Tells from the Nodes whether the failure of a node also stops the control plane, without which no record can change.</summary>
/// <remarks>
/// The endpoints of the Service <c>kubernetes</c> are no evidence. One address may be a load balancer, and they do not show etcd.
/// </remarks>
public sealed class ControlPlaneLayout
{
    /// <summary>A member counts as down after this time. A reboot or a failover ends sooner, and so changes no volume's status.</summary>
    public static readonly TimeSpan DownAfter = TimeSpan.FromMinutes(5);

    private const string EtcdLabel = "node-role.kubernetes.io/etcd";

    /// <summary>OpenShift's node that runs only etcd.</summary>
    private const string ArbiterLabel = "node-role.kubernetes.io/arbiter";

    private const string OpenShiftLabel = "node.openshift.io/os_id";
    private const string K0sLabel = "node.k0sproject.io/role";

    private static readonly string[] ApiServerLabels =
        ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master", "node.kubernetes.io/microk8s-controlplane"];

    private readonly string[] apiServers;

    /// <summary>The nodes that run a member of etcd, or that may do so.</summary>
    private readonly string[] members;

    private readonly bool areMembersCertain;

    /// <summary>The controllers of k0s have no Node by default, so there may be more than the Nodes show.</summary>
    private readonly bool mayHaveHiddenServers;

    /// <param name="etcdPodNodes">The nodes with a static pod of etcd, if the caller may list those.</param>
    public ControlPlaneLayout(IEnumerable<V1Node> nodes, DateTimeOffset now, IReadOnlyCollection<string>? etcdPodNodes = null)
    {
        V1Node[] all = [.. nodes];
        V1Node[] servers = [.. all.Where(node => ApiServerLabels.Any(label => Has(node, label)))];
        V1Node[] etcd = [.. all.Where(node => RunsEtcd(node) || etcdPodNodes?.Contains(node.Name()) == true)];
        if (servers.Length > 0 && servers.All(AlwaysRunsEtcd))
        {
            etcd = [.. etcd.Union(servers)];
        }

        apiServers = Names(servers);
        members = Names(etcd.Length > 0 || servers.All(LabelsItsEtcd) ? etcd : servers);
        mayHaveHiddenServers = servers.Any(node => Has(node, K0sLabel));

        // Two nodes of OpenShift fence each other, and the survivor restarts etcd alone.
        bool mayFence = etcd.Length == 2 && etcd.All(node => Has(node, OpenShiftLabel));
        areMembersCertain = etcd.Length > 0 && !mayFence && !mayHaveHiddenServers;
        Down = Names(servers.Union(etcd).Where(node => IsDown(node, now)));
    }

    /// <summary>False if no Node has a role in the control plane, as in a managed cluster.</summary>
    public bool IsVisible => apiServers.Length + members.Length > 0;

    /// <summary>The nodes of the control plane that have been silent for <see cref="DownAfter"/>.</summary>
    public IReadOnlyList<string> Down { get; }

    private int Majority => (members.Length / 2) + 1;

    public ControlPlaneRisk RiskOf(string node)
    {
        bool isServer = apiServers.Contains(node), isMember = members.Contains(node);
        if (Down.Contains(node) || !(isServer || isMember))
        {
            return IsVisible ? ControlPlaneRisk.NoCriticalNode : ControlPlaneRisk.LayoutUnknown;
        }

        if (isServer && apiServers.Except(Down).Take(2).Count() == 1)
        {
            return mayHaveHiddenServers ? ControlPlaneRisk.LayoutUnknown : ControlPlaneRisk.OnlyApiServer;
        }

        // The caller has read the Nodes, so etcd has a majority. If they show less than that, they do not show everything.
        int spare = members.Except(Down).Count() - Majority;
        return !isMember || spare > 0 ? ControlPlaneRisk.NoCriticalNode
            : spare == 0 && areMembersCertain ? ControlPlaneRisk.EtcdMajority
            : ControlPlaneRisk.LayoutUnknown;
    }

    /// <summary>Completes the sentence "The control plane stops if the node fails, because". Null if it is not known to stop.</summary>
    public string? CauseOf(ControlPlaneRisk risk)
    {
        string? cause = risk switch
        {
            ControlPlaneRisk.OnlyApiServer => "only one API server runs",
            ControlPlaneRisk.EtcdMajority => members.Length switch
            {
                1 => "etcd has only one member",
                2 => "etcd needs both of its members",
                _ => FormattableString.Invariant($"etcd needs {Majority} of its {members.Length} members"),
            },
            _ => null,
        };
        return cause is null || Down.Count == 0 ? cause : $"{cause} and {string.Join(", ", Down)} {(Down.Count == 1 ? "is" : "are")} down";
    }

    /// <summary>The result does not depend on the order of the nodes, so a failover does not change it.</summary>
    /// <param name="nodes">The nodes of the volume's copies. At least one.</param>
    public VolumeCondition ConditionOf(IEnumerable<string> nodes)
    {
        string[] sorted = [.. nodes.Order(StringComparer.Ordinal)];
        ControlPlaneRisk worst = sorted.Max(RiskOf);
        string[] causes = [.. sorted.Select(node => CauseOf(RiskOf(node))).OfType<string>().Distinct(StringComparer.Ordinal)];
        (string status, string message) = worst switch
        {
            ControlPlaneRisk.NoCriticalNode => ("True", $"the control plane continues if {From(worst)} fails"),
            ControlPlaneRisk.LayoutUnknown => ("Unknown", $"the Nodes do not show whether the control plane stops if {From(worst)} fails"),
            _ => ("False",
                $"the control plane stops if {From(ControlPlaneRisk.EtcdMajority)} fails, because {string.Join(" and ", causes)}. "
                + "The volume then neither fails over nor accepts writes. Run `kubectl colo doctor` for the remedy"),
        };
        return new() { Type = ConditionType.ControlPlaneSurvives, Status = status, Reason = worst.ToString(), Message = message };

        string From(ControlPlaneRisk least) => string.Join(" or ", sorted.Where(node => RiskOf(node) >= least));
    }

    private static bool RunsEtcd(V1Node node) => Has(node, EtcdLabel) || Has(node, ArbiterLabel);

    /// <summary>Talos and OpenShift run a member on each node of the control plane. kubeadm may use an external etcd.</summary>
    private static bool AlwaysRunsEtcd(V1Node server) =>
        Has(server, OpenShiftLabel) || server.Status?.NodeInfo?.OsImage?.StartsWith("Talos", StringComparison.Ordinal) == true;

    /// <summary>k3s and RKE2 label each member. Without that label, their servers use SQLite or an external datastore.</summary>
    private static bool LabelsItsEtcd(V1Node server) => server.Status?.NodeInfo?.KubeletVersion is { } version
        && (version.Contains("+k3s", StringComparison.Ordinal) || version.Contains("+rke2", StringComparison.Ordinal));

    /// <summary>A kubelet that reports Ready as False is alive, and so may be its API server and etcd.</summary>
    private static bool IsDown(V1Node node, DateTimeOffset now) => node.Status?.Conditions?.Any(condition =>
        condition is { Type: "Ready", Status: "Unknown", LastTransitionTime: { } since }
        && now.UtcDateTime - since.ToUniversalTime() >= DownAfter) == true;

    private static bool Has(V1Node node, string label) => node.GetLabel(label) is not null;

    private static string[] Names(IEnumerable<V1Node> nodes) => [.. nodes.Select(node => node.Name()).Order(StringComparer.Ordinal)];
}
