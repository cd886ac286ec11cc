using System.Text.Json;
using Colo.Contracts;

namespace Colo.Operator.Vms.Policies;

/// <summary>A VM as the pod that NetworkPolicies take it for.</summary>
internal sealed record Guest(string Uid, string Namespace, string Name)
{
    public IDictionary<string, string>? Labels { get; init; }

    public IDictionary<string, string>? NamespaceLabels { get; init; }

    public IReadOnlyList<VmNetworkSpec> Networks { get; init; } = [];

    /// <summary>The labels that all pods of the VM have.</summary>
    public IDictionary<string, string> PodLabels => new Dictionary<string, string>(StringComparer.Ordinal)
    {
        [VmPods.UidLabel] = Uid,
        [VmPods.NamespaceLabel] = Namespace,
        [VmPods.NameLabel] = Name,
        [VmPods.PodNetworkLabel] = VmPods.HasOwnPolicy,
    };

    /// <summary>The ports of the VM's pods that lead to those declared ports which a rule names.</summary>
    public PolicyPort[] PodPortsFor(IReadOnlyList<PolicyPort>? ports) =>
    [
        .. PodNetwork.PortsOf(Networks).Where(pair => ports is null or [] || ports.Any(port => Matches(port, pair.Port)))
            .Select(pair => new PolicyPort($"{pair.Port.Protocol}", JsonSerializer.SerializeToElement(pair.PodPort))),
    ];

    private static bool Matches(PolicyPort rule, VmPortSpec declared) => rule.Protocol == $"{declared.Protocol}" && rule.Port switch
    {
        null => true,
        { ValueKind: JsonValueKind.String } name => name.GetString() == declared.Name,
        { } first => first.GetInt32() <= declared.Port && declared.Port <= (rule.EndPort ?? first.GetInt32()),
    };
}
