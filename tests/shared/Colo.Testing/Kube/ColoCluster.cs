using System.Collections.Concurrent;
using System.Net;
using System.Text.Json.Nodes;
using Colo.Testing.Local;

namespace Colo.Testing.Kube;

/// <summary>
/// Real agents in one namespace of a real API server, without kubelets. Agents and operator run with the permissions of the
/// chart's service accounts.
/// </summary>
public sealed class ColoCluster : IAsyncDisposable
{
    private const string AnyNamespace = "namespace-placeholder";

    /// <summary>The output of helm by its arguments, for <see cref="AnyNamespace"/>.</summary>
    private static readonly ConcurrentDictionary<string, Lazy<Task<string>>> Renderings = new(StringComparer.Ordinal);

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly Dictionary<string, AgentUnderTest> agents = new(StringComparer.Ordinal);
    private string agentKubeconfig = "";

    private ColoCluster(KubeApiServer server, string @namespace) => (Server, Namespace) = (server, @namespace);

    public KubeApiServer Server { get; }

    public Kubectl Admin => Server.Admin;

    public string Namespace { get; }

    public string OperatorKubeconfig { get; private set; } = "";

    /// <summary>The <see cref="AgentUnderTest.Launcher"/> of the nodes that are added from now on.</summary>
    public IReadOnlyList<string> Launcher { get; set; } = [];

    /// <summary>Contains the pools of the nodes that are added from now on. If null, they are on tmpfs.</summary>
    public string? PoolsDirectory { get; set; }

    public IReadOnlyDictionary<string, AgentUnderTest> Agents => agents;

    /// <summary>Appends the namespace, because tests share the API server and node names are global.</summary>
    public string Node(string letter) => $"{letter}-{Namespace}";

    /// <summary>A path in the cluster's temporary directory.</summary>
    public string File(string name) => directory.File(name);

    public AgentUnderTest this[string letter] => agents[Node(letter)];

    public static async Task<ColoCluster> StartAsync(KubeApiServer server, string @namespace, params IReadOnlyList<string> letters)
    {
        ColoCluster cluster = new(server, @namespace);
        await cluster.InstallAsync();
        foreach (string letter in letters)
        {
            await cluster.AddNodeAsync(letter);
        }

        return cluster;
    }

    public Task<AgentUnderTest> AddNodeAsync(string letter, params IReadOnlyList<string> extra) => AddNodeAsync(letter, null, extra);

    public Task<AgentUnderTest> AddNodeAsync(string letter, SkewedClock? clock, params IReadOnlyList<string> extra) =>
        AddNodeAsync(letter, agentKubeconfig, clock, extra);

    /// <summary>Adds a node whose agent runs in the test's process.</summary>
    public Task<AgentUnderTest> HostNodeAsync(ProgramHost host, string letter, params IReadOnlyList<string> extra) =>
        AddNodeAsync(letter, agentKubeconfig, null, extra, host);

    /// <param name="letter">The start of the node's name.</param>
    /// <param name="kubeconfig">How its agent reaches the API server.</param>
    /// <param name="clock">Null: the machine's.</param>
    /// <param name="extra">More arguments of the agent.</param>
    /// <param name="host">Null: the agent is a process.</param>
    public async Task<AgentUnderTest> AddNodeAsync(
        string letter, string kubeconfig, SkewedClock? clock, IReadOnlyList<string> extra, ProgramHost? host = null)
    {
        string name = Node(letter);
        await Server.CreateAsync("/api/v1/nodes", name, new JsonObject { ["kubernetes.io/hostname"] = name });
        string[] arguments = ["--kubeconfig", kubeconfig, "--kubernetes-namespace", Namespace, .. extra];
        string? pool = PoolsDirectory is null ? null : Path.Combine(PoolsDirectory, letter);
        AgentUnderTest agent = new(name, directory.File(letter), arguments, grpcPort: LoopbackPort.FindFree(), pool)
        {
            Clock = clock,
            Launcher = Launcher,
            Host = host,
        };
        agents[name] = agent;
        agent.Launch();
        return agent;
    }

    /// <summary>
    /// Leader election is off by default. On a busy machine the leader could lose its Lease, and nothing would restart it.
    /// </summary>
    public string[] OperatorArguments(params IReadOnlyList<string> more) =>
    [
        $"--namespace={Namespace}", $"--watch-namespaces={Namespace}", $"--kubeconfig={OperatorKubeconfig}", "--leader-elect=false",
        .. more,
    ];

    public OperatorProcess StartOperator(params IReadOnlyList<string> more) => OperatorProcess.Start(OperatorArguments(more));

    public Task CreateVolumeAsync(string name, string spec = "size: 16Mi") => Admin.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ReplicatedVolume
        metadata: {name: {{name}}, namespace: {{Namespace}}}
        spec: { {{spec}} }
        """);

    /// <summary>Avoids kubectl, which costs too much CPU time for polling.</summary>
    public Task<JsonNode> VolumeAsync(string name) => GetAsync(PathOf(name));

    public async Task<string?> StatusAsync(string name, string field)
    {
        JsonNode? at = (await VolumeAsync(name))["status"];
        foreach (string part in field.Split('.'))
        {
            at = at?[part];
        }

        return at?.ToString();
    }

    public async Task<string?> ConditionAsync(string name, string type, string field = "status") =>
        (await VolumeAsync(name))["status"]?["conditions"]?.AsArray().FirstOrDefault(c => (string?)c!["type"] == type)?[field]?.ToString();

    public Task PhaseAsync(string name, string phase) => StatusIsAsync(name, "phase", phase);

    public async Task StatusIsAsync(string name, string field, string value)
    {
        try
        {
            await Eventually.TrueAsync(async () => await StatusAsync(name, field) == value, $"{name}: status.{field} is {value}");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{await VolumeAsync(name)}", e);
        }
    }

    public async Task<bool> ExistsAsync(string name) =>
        (await Server.SendAsync(HttpMethod.Get, PathOf(name))).Code != HttpStatusCode.NotFound;

    /// <summary>Reasons of the Events about a volume.</summary>
    public async Task<IReadOnlyList<string>> EventsAsync(string name) =>
    [
        .. (await GetAsync($"/api/v1/namespaces/{Namespace}/events?fieldSelector=involvedObject.name%3D{name}"))["items"]!.AsArray()
            .Select(e => (string)e!["reason"]!),
    ];

    public Task EventAsync(string name, string reason) =>
        Eventually.TrueAsync(async () => (await EventsAsync(name)).Contains(reason), $"{name} has an Event {reason}");

    public Task AnnotateAsync(string name, params IReadOnlyList<string> annotations) =>
        Admin.OutputAsync(["annotate", "--overwrite", "replicatedvolume", "-n", Namespace, name, .. annotations]);

    private string PathOf(string volume) => $"/apis/colo.dev/v1alpha1/namespaces/{Namespace}/replicatedvolumes/{volume}";

    private async Task<JsonNode> GetAsync(string path)
    {
        KubeAnswer answer = await Server.SendAsync(HttpMethod.Get, path);
        return answer.IsSuccess ? answer.Body : throw new InvalidOperationException($"{path}: {answer.Body}");
    }

    public async ValueTask DisposeAsync()
    {
        foreach (AgentUnderTest agent in agents.Values)
        {
            await agent.DisposeAsync();
        }

        foreach (string node in agents.Keys)
        {
            await Server.SendAsync(HttpMethod.Delete, $"/api/v1/nodes/{node}");
        }

        directory.Dispose();
    }

    /// <summary>Installs the CRD and the chart's RBAC rules.</summary>
    private async Task InstallAsync()
    {
        await Server.InstallCrdAsync();
        await InstallAsync(["serviceaccounts.yaml", "rbac-operator.yaml", "rbac-agent.yaml", "rbac-csi.yaml", "csi-policy.yaml"]);
        OperatorKubeconfig = await Server.KubeconfigForServiceAccountAsync(Namespace, "colo-operator");
        agentKubeconfig = await Server.KubeconfigForServiceAccountAsync(Namespace, "colo-agent");
    }

    /// <summary>Applies some templates of the chart. Colo.Chart.Tests validates them, which is slow.</summary>
    public async Task InstallAsync(IReadOnlyList<string> templates, params IReadOnlyList<string> helmArguments)
    {
        string key = string.Join(' ', [.. templates, .. helmArguments]);
        string manifests = await Renderings.GetOrAdd(key, new Lazy<Task<string>>(() => RenderAsync(templates, helmArguments))).Value;
        await Admin.ApplyAsync(manifests.Replace(AnyNamespace, Namespace, StringComparison.Ordinal), "--server-side", "--validate=false");
    }

    private static async Task<string> RenderAsync(IReadOnlyList<string> templates, IReadOnlyList<string> helmArguments)
    {
        ToolResult chart = await Tool.RunAsync(
            await KubePrograms.PathOfAsync("helm"),
            [
                "template", AnyNamespace, Path.Combine(Built.Repository, "charts", "colo-operator"), "--namespace", AnyNamespace,
                "--set", "crds.install=false",
                "--set", "serviceAccounts.operator.name=colo-operator", "--set", "serviceAccounts.agent.name=colo-agent",
                .. templates.Select(template => $"--show-only=templates/{template}"), .. helmArguments,
            ]);
        return chart.EnsureSuccess();
    }
}
