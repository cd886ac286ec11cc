using System.Text.Json.Nodes;
using Colo.Cli.Doctor;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using RealCluster = Colo.Testing.Kube.ColoCluster;

namespace Colo.KubectlTests.Doctor;

/// <summary>The chart's workloads on a real API server. The test creates their pods, and writes what a kubelet would report.</summary>
internal sealed class ChartInstallation(RealCluster cluster) : IAsyncDisposable
{
    private readonly Dictionary<string, JsonNode> templates = [];

    public RealCluster Cluster => cluster;

    public StandInKubelet Kubelet { get; } = new();

    public Coloctl Admin { get; } = new(cluster.Server.AdminKubeconfig, cluster.Namespace);

    public string Core => $"/api/v1/namespaces/{cluster.Namespace}";

    /// <param name="realAgents">The letters of the nodes that get an agent process.</param>
    public static async Task<ChartInstallation> StartAsync(KubeApiServerFixture kube, params string[] realAgents)
    {
        ChartInstallation chart = new(await RealCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync(), realAgents));
        await chart.Kubelet.StartAsync();
        string[] plurals = ["imagesources", "protectedvirtualmachines", "replicatedvolumesnapshots", "snapshotschedules", "standbys"];
        foreach (string plural in plurals)
        {
            string crd = Path.Combine(Built.Repository, "crds", $"colo.dev_{plural}.yaml");
            await kube.Admin.OutputAsync("apply", "--server-side", "--validate=false", "-f", crd);
            await Eventually.TrueAsync(
                async () => (await kube.Admin.RunAsync("get", "--raw", $"/apis/colo.dev/v1alpha1/{plural}")).ExitCode == 0, plural);
        }

        await chart.Cluster.InstallAsync(
            ["agent-daemonset.yaml", "keeper-daemonset.yaml", "operator-deployment.yaml", "csi-driver.yaml"], "--set=tls.mode=none");
        JsonNode workloads = await kube.Admin.JsonAsync("get", "daemonsets,deployments", "-n", chart.Cluster.Namespace);
        foreach (JsonNode template in workloads["items"]!.AsArray().Select(item => item!["spec"]!["template"]!))
        {
            chart.templates[(string)template["metadata"]!["labels"]![Workloads.ComponentLabel]!] = template;
        }

        return chart;
    }

    /// <summary>Adds a healthy node with a ready pod COMPONENT-LETTER of each component.</summary>
    /// <param name="components">A suffix after a dot gives the node another pod of that component.</param>
    public async Task AddNodeAsync(string letter, params string[] components)
    {
        string node = cluster.Node(letter);
        if (!cluster.Agents.ContainsKey(node))
        {
            await cluster.Server.CreateAsync("/api/v1/nodes", node);
        }

        await NodeStatusAsync(letter, $$"""
            'conditions': [{'type': 'Ready', 'status': 'True'}], 'addresses': [{'type': 'InternalIP', 'address': '127.0.0.1'}],
            'daemonEndpoints': {'kubeletEndpoint': {'Port': {{Kubelet.Port}} } },
            'nodeInfo': {'kernelVersion': '6.12.9-amd64', 'operatingSystem': 'linux', 'architecture': 'amd64'}
            """);
        await PostAsync("/apis/storage.k8s.io/v1/csinodes", node, "'spec': {'drivers': [{'name': 'csi.colo.dev', 'nodeID': 'n'}]}");
        foreach (string component in components)
        {
            JsonNode pod = templates[component.Split('.')[0]].DeepClone();
            pod["metadata"]!["name"] = $"{component}-{letter}";
            pod["spec"]!["nodeName"] = node;
            await SendAsync(HttpMethod.Post, $"{Core}/pods", pod);
            await ContainerAsync($"{component}-{letter}", "'state': {'running': {}}", ready: true);
        }
    }

    public Task<JsonNode> NodeStatusAsync(string letter, string fields) =>
        PatchAsync($"/api/v1/nodes/{cluster.Node(letter)}/status", $"'status': {{ {fields} }}");

    public Task<JsonNode> ContainerAsync(string pod, string fields, bool ready = false) => PatchAsync($"{Core}/pods/{pod}/status", $$"""
        'status': {
          'conditions': [{'type': 'Ready', 'status': '{{ready}}'}], 'containerStatuses': [{'name': '{{pod.Split('-')[0]}}', {{fields}} }] }
        """);

    public Task<JsonNode> CrashAsync(string pod) => ContainerAsync(
        pod, "'state': {'waiting': {'reason': 'CrashLoopBackOff'}}, 'lastState': {'terminated': {'exitCode': 1, 'reason': 'Error'}}");

    public Task<JsonNode> WarnAsync(JsonNode about, string message) => PostAsync($"{Core}/events", $"{Guid.NewGuid():N}", $$"""
        'type': 'Warning', 'message': '{{message}}',
        'involvedObject': {'namespace': '{{cluster.Namespace}}', 'uid': '{{about["metadata"]!["uid"]}}'}
        """);

    /// <param name="fields">The inside of a JSON object, with single quotes.</param>
    public Task<JsonNode> PatchAsync(string path, string fields) => SendAsync(HttpMethod.Patch, path, Parse(fields));

    public Task<JsonNode> PostAsync(string path, string name, string fields) =>
        SendAsync(HttpMethod.Post, path, Parse($"'metadata': {{'name': '{name}'}}, {fields}"));

    public async Task<Diagnosis> DiagnoseAsync(params string[] more)
    {
        ToolResult result = await Admin.RunAsync(["doctor", "-o", "json", .. more]);
        result.Error.ShouldBeEmpty();
        return VolumeDocument.FromJson<Diagnosis>(result.Output);
    }

    public async ValueTask DisposeAsync()
    {
        await Kubelet.DisposeAsync();
        await cluster.DisposeAsync();
    }

    private static JsonNode Parse(string fields) => JsonNode.Parse($"{{{fields.Replace('\'', '"')}}}")!;

    private async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode body)
    {
        string type = method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json";
        KubeAnswer answer = await cluster.Server.SendAsync(method, path, body, type);
        answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
        return answer.Body;
    }
}
