using System.Net;
using Colo.Contracts;

namespace Colo.Operator.Vms.Policies;

/// <summary>Builds and intersects the peers of NetworkPolicies.</summary>
internal static class Peers
{
    public const string NamespaceNameLabel = "kubernetes.io/metadata.name";

    public static ClaimSelector Where(string key, params IEnumerable<string> values) => new()
    {
        MatchExpressions = [new() { Key = key, Operator = LabelOperator.In, Values = [.. values.Order(StringComparer.Ordinal)] }],
    };

    public static ClaimSelector Without(string key) =>
        new() { MatchExpressions = [new() { Key = key, Operator = LabelOperator.DoesNotExist }] };

    public static ClaimSelector And(ClaimSelector? a, ClaimSelector? b) =>
        new() { MatchExpressions = RequirementsOf(a).Concat(RequirementsOf(b)).ToArray() is { Length: > 0 } all ? all : null };

    public static IEnumerable<LabelRequirement> RequirementsOf(ClaimSelector? selector) =>
        (selector?.MatchLabels?.SelectMany(label => Where(label.Key, label.Value).MatchExpressions!) ?? [])
        .Concat(selector?.MatchExpressions ?? []);

    /// <summary>Returns null if the peers share nothing, or if one is a block and the other a selector.</summary>
    /// <param name="home">The namespace of the policy, which a peer without a namespace selector means.</param>
    public static PolicyPeer? Intersect(PolicyPeer a, PolicyPeer b, string home) => (a.IpBlock, b.IpBlock) switch
    {
        (null, null) => new(
            And(a.PodSelector, b.PodSelector),
            And(a.NamespaceSelector ?? Where(NamespaceNameLabel, home), b.NamespaceSelector ?? Where(NamespaceNameLabel, home))),
        ({ } first, { } second) when Intersect(first, second) is { } block => new(IpBlock: block),
        _ => null,
    };

    private static IpBlock? Intersect(IpBlock a, IpBlock b)
    {
        string? inner = Contains(a.Cidr, b.Cidr) ? b.Cidr : Contains(b.Cidr, a.Cidr) ? a.Cidr : null;
        string[] holes = [.. a.Except ?? [], .. b.Except ?? []];
        return inner is null || holes.Any(hole => !IPNetwork.TryParse(hole, out _) || Contains(hole, inner))
            ? null
            : new(inner, holes.Where(hole => Contains(inner, hole)).ToArray() is { Length: > 0 } inside ? inside : null);
    }

    private static bool Contains(string outer, string inner) =>
        IPNetwork.TryParse(outer, out IPNetwork large) && IPNetwork.TryParse(inner, out IPNetwork small)
        && large.PrefixLength <= small.PrefixLength && large.Contains(small.BaseAddress);
}
