using Colo.Contracts;
using Colo.Operator.Cluster;

namespace Colo.Operator.Vms.Policies;

/// <summary>Translates the NetworkPolicies of a VM's namespace into one policy for its pods in the operator's namespace.</summary>
/// <param name="guests">All VMs on the pod network, in a stable order.</param>
internal sealed class PolicyTranslation(string operatorNamespace, Guest guest, IReadOnlyList<Guest> guests)
{
    /// <summary>The administrator's limit for the clients of all VMs. Empty means no limit.</summary>
    public IReadOnlyList<PolicyPeer> PortsFrom { get; init; } = [];

    /// <summary>The administrator's policies in the operator's namespace.</summary>
    public IReadOnlyList<PolicySpec> OfAdministrator { get; init; } = [];

    /// <summary>Allows the guest nothing that an unknown policy could forbid.</summary>
    public PolicySpec Closed() => Translate([new(null, [PolicyType.Ingress, PolicyType.Egress])]);

    public PolicySpec Translate(IEnumerable<PolicySpec> ofNamespace)
    {
        PolicySpec[] selecting = [.. ofNamespace.Where(policy => Selects(policy.PodSelector, guest.Labels))];
        PolicySpec[] inbound = [.. selecting.Where(policy => policy.PolicyTypes.Contains(PolicyType.Ingress))];
        PolicySpec[] outbound = [.. selecting.Where(policy => policy.PolicyTypes.Contains(PolicyType.Egress))];
        IEnumerable<PolicyRule> admitted = inbound.Length == 0 ? [new()] : inbound.SelectMany(policy => policy.Ingress ?? []);

        // The lockstep runs between the VM's own pods. Their firewall keeps the guest away from its ports.
        PolicyPeer own = PodsOf([guest]);
        PolicyPort tcp = new("TCP");
        PolicySpec spec = new(own.PodSelector, [PolicyType.Ingress], [new([tcp], From: [own]), .. admitted.SelectMany(Inbound)]);

        // Policies add up, so a tenant's rules would widen an administrator's limit.
        bool isLimited = OfAdministrator.Any(
            policy => policy.PolicyTypes.Contains(PolicyType.Egress) && Selects(policy.PodSelector, guest.PodLabels));
        return outbound.Length == 0 || isLimited ? spec : spec with
        {
            PolicyTypes = [PolicyType.Ingress, PolicyType.Egress],
            Egress = [new([tcp], To: [own]), .. outbound.SelectMany(policy => policy.Egress ?? []).SelectMany(Outbound)],
        };
    }

    private IEnumerable<PolicyRule> Inbound(PolicyRule rule)
    {
        if (guest.PodPortsFor(rule.Ports) is not { Length: > 0 } ports)
        {
            return [];
        }

        if (rule.From is null or [])
        {
            return [new(ports, From: PortsFrom.Count == 0 ? null : PortsFrom)];
        }

        PolicyPeer[] peers = [.. rule.From.Select(WithoutGuests)];
        if (GuestsAmong(rule.From).ToArray() is { Length: > 0 } clients)
        {
            peers = [.. peers, PodsOf(clients)];
        }

        if (PortsFrom.Count > 0)
        {
            peers = [.. peers.SelectMany(_ => PortsFrom, (a, b) => Peers.Intersect(a, b, operatorNamespace)).OfType<PolicyPeer>()];
        }

        return peers.Length == 0 ? [] : [new(ports, From: peers)];
    }

    /// <summary>Another VM needs a rule of its own, because a policy sees the ports of its pod.</summary>
    private IEnumerable<PolicyRule> Outbound(PolicyRule rule) => rule is { To: null or [], Ports: null or [] } ? [rule] :
    [
        rule with { To = rule.To?.Select(WithoutGuests).ToArray() },
        .. from server in rule.To is null or [] ? guests : GuestsAmong(rule.To)
           let ports = server.PodPortsFor(rule.Ports)
           where ports.Length > 0
           group (Guest: server, Ports: ports) by string.Join(' ', ports.Select(port => $"{port.Port}/{port.Protocol}")) into alike
           select new PolicyRule(alike.First().Ports, To: [PodsOf(alike.Select(one => one.Guest))]),
    ];

    /// <summary>A guest is no pod of the operator's namespace, unless the peer asks for the labels of a VM's pod.</summary>
    private PolicyPeer WithoutGuests(PolicyPeer peer) => peer.IpBlock is not null ? peer : new(
        Peers.RequirementsOf(peer.PodSelector).Any(NamesVmPods)
            ? peer.PodSelector
            : Peers.And(peer.PodSelector, Peers.Without(VmPods.UidLabel)),
        peer.NamespaceSelector ?? Peers.Where(Peers.NamespaceNameLabel, guest.Namespace));

    private IEnumerable<Guest> GuestsAmong(IReadOnlyList<PolicyPeer> peers) => guests.Where(other => peers.Any(peer =>
        peer.IpBlock is null && Selects(peer.PodSelector, other.Labels) && (peer.NamespaceSelector is null
            ? other.Namespace == guest.Namespace
            : other.NamespaceLabels is not null && Selects(peer.NamespaceSelector, other.NamespaceLabels))));

    private static bool NamesVmPods(LabelRequirement rule) =>
        rule is { Key: VmPods.NamespaceLabel or VmPods.NameLabel or VmPods.UidLabel, Operator: LabelOperator.In or LabelOperator.Exists };

    private static PolicyPeer PodsOf(IEnumerable<Guest> vms) => new(Peers.Where(VmPods.UidLabel, vms.Select(vm => vm.Uid)));

    private static bool Selects(ClaimSelector? selector, IDictionary<string, string>? labels) =>
        selector is null || LabelSelectors.Selects(selector, labels);
}
