using System.Text.Json.Nodes;

namespace Colo.Stacked.Cluster;

/// <summary>The Lease of the operators' leader election.</summary>
/// <param name="Holder">The leader's identity, POD@NODE.</param>
/// <param name="Renewed">The leader's time of its last renewal.</param>
/// <param name="Transitions">How often an operator has acquired the Lease.</param>
internal sealed record OperatorLease(string? Holder, DateTime Renewed, int Transitions)
{
    public const string Collection = $"/apis/coordination.k8s.io/v1/namespaces/{Chart.Namespace}/leases";
    private const string Name = "colo-operator";

    public static async Task<OperatorLease> ReadAsync(ApiServer api)
    {
        JsonNode spec = (await api.GetAsync($"{Collection}/{Name}"))["spec"]!;
        return new((string?)spec["holderIdentity"], (DateTime?)spec["renewTime"] ?? default, (int?)spec["leaseTransitions"] ?? 0);
    }

    /// <summary>Decides the first election, so that both operators can start at the same time.</summary>
    public static Task ReserveAsync(ApiServer api, Node leader) => api.CreateAsync(Collection, $$"""
        {"metadata": {"name": "{{Name}}"}, "spec": {"holderIdentity": "{{IdentityOf(leader)}}", "leaseDurationSeconds": 120} }
        """);

    public bool IsHeldBy(Node node) => Holder == IdentityOf(node);

    private static string IdentityOf(Node node) => $"{node.Kubelet.Operator.Name}@{node}";
}
