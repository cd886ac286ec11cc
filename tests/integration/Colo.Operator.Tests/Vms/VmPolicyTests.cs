using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Vms;
using Colo.Operator.Vms.Policies;
using Colo.Testing;

namespace Colo.Operator.Tests.Vms;

/// <summary>No network plugin runs here, so these tests read the policies that one would enforce.</summary>
public sealed class VmPolicyTests(VmCluster vms) : IClassFixture<VmCluster>
{
    private const string Ports = ", 'networks': [{'name': 'default', 'ports': [{'port': 22}, {'port': 5432}]}]";

    private string Policies => $"/apis/networking.k8s.io/v1/namespaces/{vms.Cluster.Namespace}/networkpolicies";

    [Fact]
    public async Task The_policy_of_a_VM_precedes_its_pod_and_follows_the_policies_and_labels_of_its_namespace()
    {
        await vms.SendAsync(
            HttpMethod.Post, Policies,
            "{'metadata': {'name': 'deny'}, 'spec': {'policyTypes': ['Ingress', 'Egress'], 'podSelector': {'matchExpressions': "
            + "[{'key': 'colo.dev/vm-uid', 'operator': 'DoesNotExist'}, {'key': 'open', 'operator': 'DoesNotExist'}]}}}");
        await vms.Cluster.CreateVolumeAsync("root");
        string uid = await vms.CreateAsync("db", "root", Ports);
        VmStatus status = await vms.StatusAsync("db", s => s.Record.Primary is not null, "has a primary");
        (string pod, string policy) = ($"{vms.Pods}/{VmPods.NameOf(uid, status.Record.Primary!.Token)}", $"{Policies}/vm-{uid}");
        await vms.PodAsync(pod, _ => true, "exists");
        (string ownIn, string ownOut) = ($"in TCP: colo.dev/vm-uid In {uid}", $"out TCP: colo.dev/vm-uid In {uid}");
        RulesOf(await vms.SendAsync(HttpMethod.Get, policy)).ShouldBe([ownIn, ownOut]);

        await vms.SendAsync(
            HttpMethod.Post, Policies,
            "{'metadata': {'name': 'sql'}, 'spec': {'podSelector': {}, 'ingress': "
            + "[{'ports': [{'port': 5432}], 'from': [{'namespaceSelector': {'matchLabels': {'team': 'db'}}}]}]}}");
        const string sql = "in 61001/TCP: colo.dev/vm-uid DoesNotExist @ team In db";
        await RequireAsync(ownIn, sql, ownOut);
        await vms.SendAsync(HttpMethod.Patch, $"/api/v1/namespaces/{vms.Cluster.Namespace}", "{'metadata': {'labels': {'team': 'db'}}}");
        await RequireAsync(ownIn, $"{sql} | colo.dev/vm-uid In {uid}", ownOut);
        await vms.SendAsync(HttpMethod.Delete, $"{Policies}/sql");
        await vms.SendAsync(HttpMethod.Patch, $"{vms.Vms}/db", "{'metadata': {'labels': {'open': 'yes'}}}");
        await RequireAsync(ownIn, "in 61000/TCP 61001/TCP: all");

        // This is the state after an upgrade.
        await vms.SendAsync(HttpMethod.Delete, policy);
        await vms.SendAsync(HttpMethod.Patch, pod, "{'metadata': {'labels': {'colo.dev/pod-network': 'true'}}}");
        await vms.PodAsync(pod, found => (string?)found["metadata"]!["labels"]![VmPods.PodNetworkLabel] == "own-policy", "is adopted");
        await RequireAsync(ownIn, "in 61000/TCP 61001/TCP: all");

        string blocks = string.Join(',', Enumerable.Repeat("{'ipBlock': {'cidr': '192.0.2.0/24'}}", 5000));
        await vms.SendAsync(
            HttpMethod.Post, Policies, $"{{'metadata': {{'name': 'huge'}}, 'spec': {{'ingress': [{{'from': [{blocks}]}}]}}}}");
        await RequireAsync(ownIn, ownOut);

        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/db");
        await Eventually.TrueAsync(
            async () =>
            {
                await vms.Cluster.Server.SendAsync(HttpMethod.Delete, $"{pod}?gracePeriodSeconds=0");
                return !await vms.ExistsAsync(policy);
            },
            "the policy is gone");

        Task RequireAsync(params string[] rules) =>
            vms.PodAsync(policy, found => RulesOf(found).SequenceEqual(rules, StringComparer.Ordinal), string.Join("; ", rules));
    }

    private static string[] RulesOf(JsonNode policy) =>
        PolicyTranslationTests.Describe(PolicyTranslationTests.Parse<PolicySpec>($"{policy["spec"]}"));
}
