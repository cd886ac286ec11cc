using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Disks;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Chaos.World;

/// <summary>The API server (the arbiter), the operator, three agents and the volume of one run. Disposing it removes them.</summary>
internal sealed class Testbed : IAsyncDisposable
{
    public const string Volume = "v";
    private const string Namespace = "colo";
    private const int VolumeMebibytes = 16;
    private static readonly string[] NodeNames = ["a", "b", "c"];

    /// <summary>On tmpfs, because the machine's disk is not under test.</summary>
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly Dictionary<string, SupervisedProcess> agents = new(StringComparer.Ordinal);
    private readonly Dictionary<string, FaultyDisk> disks = new(StringComparer.Ordinal);
    private readonly string logs;
    private Links? links;
    private KubeApiServer? api;
    private SupervisedProcess? @operator;

    private readonly ChaosPlan plan;

    private Testbed(string logs, ChaosPlan plan) => (this.logs, this.plan) = (logs, plan);

    public static IReadOnlyList<string> Nodes => NodeNames;

    public const string OperatorPlace = "o";

    public Links Links => links!;

    public KubeApiServer Api => api!;

    public SupervisedProcess Operator => @operator!;

    public IReadOnlyDictionary<string, SupervisedProcess> Agents => agents;

    public IReadOnlyDictionary<string, FaultyDisk> Disks => disks;

    public string Uid { get; private set; } = "";

    public static async Task<Testbed> StartAsync(string logs, ChaosPlan plan, CancellationToken token)
    {
        Testbed testbed = new(logs, plan);
        try
        {
            await testbed.BuildAsync(token);
            return testbed;
        }
        catch
        {
            await testbed.DisposeAsync();
            throw;
        }
    }

    public string GuestSocket(string node) => Path.Combine(Root(node), "s", Uid + ".sock");

    /// <summary>The path of a node's disk below the faulty file system.</summary>
    public string DiskFile(string node) => Path.Combine(disks[node].Below, Uid, "disk.raw");

    /// <summary>The qcow2 overlays of a node's replica, on its disk and in its memory.</summary>
    public IEnumerable<string> Overlays(string node) =>
        new[] { disks[node].Below, Path.Combine(Root(node), "mem") }.Where(System.IO.Directory.Exists)
            .SelectMany(d => System.IO.Directory.EnumerateFiles(d, "*.qcow2", SearchOption.AllDirectories));

    public Task<JsonNode?> ReadAsync() => TrySendAsync(api!.SendAsync(HttpMethod.Get, VolumePath));

    /// <summary>Null if the API server does not answer, or there is no record.</summary>
    public async Task<ObservedStatus?> ReadRecordAsync() =>
        await ReadAsync() is { } volume && ObservedStatus.Parse(volume) is { Term: > 0 } record ? record : null;

    public async Task ReplaceStatusAsync(Func<JsonNode?, JsonNode?> change)
    {
        if (await ReadAsync() is { } volume)
        {
            volume["status"] = change(volume["status"]?.DeepClone()) ?? new JsonObject();
            await TrySendAsync(api!.SendAsync(HttpMethod.Put, VolumePath + "/status", volume));
        }
    }

    public Task RequestSwitchoverAsync(string node) => RequestAsync("switchover", node);

    public Task RequestAsync(string verb, string value)
    {
        JsonNode patch = JsonNode.Parse($$"""{"metadata": {"annotations": {"colo.dev/{{verb}}": "{{value}}"} } }""")!;
        return TrySendAsync(api!.SendAsync(HttpMethod.Patch, VolumePath, patch, "application/merge-patch+json"));
    }

    public async Task<string> DescribeAsync() =>
        (await Tool.RunAsync("timeout", "10", await KubePrograms.PathOfAsync("kubectl"), "--kubeconfig", api!.AdminKubeconfig, "get",
            "replicatedvolume", "-n", Namespace, Volume, "-o", "yaml")).Output;

    public async ValueTask DisposeAsync()
    {
        if (@operator is not null)
        {
            await @operator.DisposeAsync();
        }

        foreach (SupervisedProcess agent in agents.Values)
        {
            await agent.DisposeAsync();
        }

        foreach (FaultyDisk disk in disks.Values)
        {
            await disk.DisposeAsync();
        }

        if (api is not null)
        {
            await api.DisposeAsync();
        }

        if (links is not null)
        {
            await links.DisposeAsync();
        }

        directory.Dispose();
    }

    private static string VolumePath => $"/apis/colo.dev/v1alpha1/namespaces/{Namespace}/replicatedvolumes/{Volume}";

    /// <summary>Null if the request fails. An API server that is down is one of the faults. One that starts may send no JSON.</summary>
    private static async Task<JsonNode?> TrySendAsync(Task<KubeAnswer> request)
    {
        try
        {
            return await request.WaitAsync(TimeSpan.FromSeconds(2)) is { IsSuccess: true } answer ? answer.Body : null;
        }
        catch (Exception e) when (e is HttpRequestException or TimeoutException or OperationCanceledException or JsonException)
        {
            return null;
        }
    }

    private string Root(string node) => directory.File(node);

    private async Task BuildAsync(CancellationToken token)
    {
        links = await Links.CreateAsync(Leftovers.Run);
        api = await KubeApiServer.StartAsync(links.Host, []);
        token.ThrowIfCancellationRequested();
        (string operatorConfig, string agentConfig) = await InstallAsync();
        foreach (string node in NodeNames)
        {
            token.ThrowIfCancellationRequested();
            await links.AddAsync(node);
            System.IO.Directory.CreateDirectory(Root(node));
            disks[node] = await FaultyDisk.CreateAsync(Root(node), Links.Run, canFail: plan.HasDiskFaults && links.IsIsolated);
            await api.Admin.ApplyAsync($$"""
                apiVersion: v1
                kind: Node
                metadata: {name: {{node}}, labels: {kubernetes.io/hostname: {{node}} } }
                """);
            agents[node] = new(
                links, node, AgentCommandLine.Program, AgentArguments(node, agentConfig), Path.Combine(logs, $"agent-{node}.log"));
            await agents[node].EnsureStartedAsync();
        }

        await links.AddAsync(OperatorPlace);
        @operator = new(
            links, OperatorPlace, Built.Program("Colo.Operator", "colo-operator"),
            [
                "--namespace=" + Namespace, "--watch-namespaces=" + Namespace, "--kubeconfig=" + operatorConfig,
                "--leader-elect=false", $"--metrics-listen={links.AddressOf(OperatorPlace)}:8080",
            ],
            Path.Combine(logs, "operator.log"));
        await @operator.EnsureStartedAsync();
        await api.Admin.ApplyAsync(string.Create(CultureInfo.InvariantCulture, $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{Volume}}, namespace: {{Namespace}}}
            spec: {size: {{VolumeMebibytes}}Mi, replicas: {{plan.Replicas}} }
            """));
        Uid = (string)(await api.SendAsync(HttpMethod.Get, VolumePath)).Body["metadata"]!["uid"]!;
    }

    private IReadOnlyList<string> AgentArguments(string node, string kubeconfig) => new AgentCommandLine(node, Root(node))
    {
        PoolDirectory = disks[node].Directory,
        GrpcAddress = $"{links!.AddressOf(node)}:9540",
        ReplicationAddress = $"{links.AddressOf(node)}:9541",
        MetricsAddress = $"{links.AddressOf(node)}:9543",
    }.Arguments("--kubeconfig", kubeconfig, "--kubernetes-namespace", Namespace);

    /// <summary>Installs the CRD and the chart's RBAC rules.</summary>
    private async Task<(string Operator, string Agent)> InstallAsync()
    {
        Kubectl admin = api!.Admin;
        await api.InstallCrdAsync();
        await admin.OutputAsync("create", "namespace", Namespace);
        ToolResult chart = await Tool.RunAsync(
            await KubePrograms.PathOfAsync("helm"),
            [
                "template", Namespace, Path.Combine(Built.Repository, "charts", "colo-operator"), "--namespace", Namespace,
                "--set", "tls.mode=none", "--set", "crds.install=false",
                "--set", "serviceAccounts.operator.name=colo-operator", "--set", "serviceAccounts.agent.name=colo-agent",
                "--show-only", "templates/serviceaccounts.yaml", "--show-only", "templates/rbac-operator.yaml",
                "--show-only", "templates/rbac-agent.yaml",
            ]);
        await admin.ApplyAsync(chart.EnsureSuccess());
        return (await api.KubeconfigForServiceAccountAsync(Namespace, "colo-operator"),
            await api.KubeconfigForServiceAccountAsync(Namespace, "colo-agent"));
    }
}

/// <summary>The volume's record, as read from its status.</summary>
/// <param name="Switchover">Time of the last request if it was a fulfilled switchover, or else null.</param>
internal sealed record ObservedStatus(
    long Term, string? Primary, IReadOnlyList<string> Secondaries, int CopiesInSync, string? Phase, string? Switchover)
{
    public static ObservedStatus Parse(JsonNode volume)
    {
        JsonNode? status = volume["status"];
        (string? Node, string? State)[] secondaries =
        [
            ((string?)status?["currentSecondary"], (string?)status?["secondaryState"]),
            .. (status?["otherSecondaries"]?.AsArray() ?? []).Select(copy => ((string?)copy!["node"], (string?)copy["state"])),
        ];
        return new(
            (long?)status?["term"] ?? 0, (string?)status?["currentPrimary"],
            [.. secondaries.Where(copy => !string.IsNullOrEmpty(copy.Node)).Select(copy => copy.Node!)],
            1 + secondaries.Count(copy => copy.State == "InSync"), (string?)status?["phase"],
            status?["lastRequest"] is { } request && (string?)request["verb"] == "switchover" && (string?)request["outcome"] == "Fulfilled"
                ? (string?)request["time"] : null);
    }
}
