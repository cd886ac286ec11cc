using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Vms;

/// <summary>Two agents and an operator with the chart's roles and policy for VMs. The tests act as kubelets.</summary>
public sealed class VmCluster(KubeApiServerFixture kube) : IAsyncLifetime
{
    private ColoCluster? cluster;

    public ColoCluster Cluster => cluster ?? throw KubePrograms.Skip();

    public OperatorProcess Operator { get; private set; } = null!;

    public string Vms => $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/protectedvirtualmachines";

    public string Pods => $"/api/v1/namespaces/{Cluster.Namespace}/pods";

    public async ValueTask InitializeAsync()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            return;
        }

        await kube.Admin.OutputAsync(
            "apply", "--server-side", "--force-conflicts",
            "-f", Path.Combine(Built.Repository, "crds", "colo.dev_protectedvirtualmachines.yaml"));
        cluster = await ColoCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync());
        await Cluster.HostNodeAsync(Hosted.Agent, "a");
        await Cluster.HostNodeAsync(Hosted.Agent, "b");
        await Cluster.InstallAsync(["rbac-vm.yaml", "vm-policy.yaml", "vm-services.yaml"], "--set", "vm.enabled=true");

        // The policy admits only this operator, and other tests run theirs on the same API server.
        string selector = $"{{'matchLabels': {{'kubernetes.io/metadata.name': '{Cluster.Namespace}'}}}}";
        await SendAsync(
            HttpMethod.Patch,
            $"/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/{Cluster.Namespace}-colo-operator-vms",
            $"{{'spec': {{'matchResources': {{'namespaceSelector': {selector}}}}}}}");
        await Eventually.TrueAsync(async () => (await kube.Server.SendAsync(HttpMethod.Get, Vms)).IsSuccess, "the CRD is served");
        StartOperator("colo-vm:1");
    }

    public void StartOperator(string image, params string[] more) =>
        Operator = Cluster.StartOperator(
            [$"--vm-image={image}", "--vm-allowed-bridges=br0", "--vm-service-subnets=192.0.2.0/24", "--vm-accelerator=tcg", .. more]);

    public async Task<string> CreateAsync(string name, string volume, string more = "")
    {
        string spec = $"{{'memory': '1Gi', 'disks': [{{'name': 'root', 'volume': '{volume}'}}]{more}}}";
        string vm = $"{{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ProtectedVirtualMachine', "
            + $"'metadata': {{'name': '{name}'}}, 'spec': {spec}}}";
        return (string)(await SendAsync(HttpMethod.Post, Vms, vm))["metadata"]!["uid"]!;
    }

    public async Task<VmStatus> StatusAsync(string name, Func<VmStatus, bool> holds, string what)
    {
        VmStatus? status = null;
        await Eventually.TrueAsync(
            async () =>
            {
                status = VolumeDocument.FromJson<ProtectedVirtualMachine>($"{await SendAsync(HttpMethod.Get, $"{Vms}/{name}")}").Status;
                return status is not null && holds(status);
            },
            $"{name}: {what}");
        return status!;
    }

    public async Task<JsonNode> PodAsync(string path, Func<JsonNode, bool> holds, string what)
    {
        KubeAnswer? pod = null;
        await Eventually.TrueAsync(
            async () => (pod = await Cluster.Server.SendAsync(HttpMethod.Get, path)).IsSuccess && holds(pod.Body), $"{path}: {what}");
        return pod!.Body;
    }

    public async Task<bool> ExistsAsync(string path) =>
        (await Cluster.Server.SendAsync(HttpMethod.Get, path)).Code != HttpStatusCode.NotFound;

    /// <param name="json">Single quotes will do.</param>
    public async Task<JsonNode> SendAsync(HttpMethod method, string path, string? json = null)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(
            method, path, json is null ? null : JsonNode.Parse(json.Replace('\'', '"')),
            method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }

    public async ValueTask DisposeAsync()
    {
        string log = Operator?.Log ?? "";
        await (Operator?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (cluster?.DisposeAsync() ?? ValueTask.CompletedTask);
        log.ShouldShowNoBug();
    }
}
