using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Contracts;

namespace Colo.Operator.Vms.Policies;

internal sealed record NetworkPolicy(PolicySpec Spec)
{
    public static JsonSerializerOptions Json { get; } = new(JsonSerializerOptions.Web)
    {
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Converters = { new JsonStringEnumConverter() },
    };
}

internal enum PolicyType
{
    Ingress,
    Egress,
}

internal sealed record PolicySpec(
    ClaimSelector? PodSelector, IReadOnlyList<PolicyType> PolicyTypes, IReadOnlyList<PolicyRule>? Ingress = null,
    IReadOnlyList<PolicyRule>? Egress = null);

/// <summary>An empty list matches everything, like a missing one. So a rule whose list becomes empty must be dropped.</summary>
internal sealed record PolicyRule(
    IReadOnlyList<PolicyPort>? Ports = null, IReadOnlyList<PolicyPeer>? From = null, IReadOnlyList<PolicyPeer>? To = null);

/// <param name="Port">A number or a name. Null matches all ports.</param>
internal sealed record PolicyPort(string Protocol, JsonElement? Port = null, int? EndPort = null);

internal sealed record PolicyPeer(ClaimSelector? PodSelector = null, ClaimSelector? NamespaceSelector = null, IpBlock? IpBlock = null);

internal sealed record IpBlock(string Cidr, IReadOnlyList<string>? Except = null);
