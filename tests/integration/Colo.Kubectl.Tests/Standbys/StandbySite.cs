using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.KubectlTests.Standbys;

/// <summary>
/// An API server of its own, because the commands search all namespaces, and other tests expect no Lease. The test plays the operator.
/// </summary>
public sealed class StandbyServer : IAsyncLifetime
{
    private readonly KubeApiServerFixture fixture = new();

    public KubeApiServer Server => fixture.Server;

    public async ValueTask InitializeAsync()
    {
        if (await KubePrograms.AreAvailableAsync())
        {
            await fixture.InitializeAsync();
            string[] files =
            [
                .. ((string[])[Standby.Plural, ProtectedVirtualMachine.Plural, ReplicatedVolume.Plural, ColoNode.Plural])
                    .Select(plural => "--filename=" + Path.Combine(Built.Repository, "crds", $"colo.dev_{plural}.yaml")),
            ];
            await Server.Admin.OutputAsync(["create", .. files]);
            await Server.Admin.OutputAsync(["wait", "--for=condition=Established", .. files]);
        }
    }

    /// <summary>An installation with a running operator, and the Standby dr. Its workloads are in the same namespace.</summary>
    internal async Task<StandbySite> NewSiteAsync()
    {
        StandbySite site = new(Server, await fixture.NewNamespaceAsync());
        await site.CreateAsync(ColoNode.Plural, "ColoNode", "node-a", "'status': {}");
        await site.CreateAsync("leases", "Lease", "colo-operator", "'spec': {'holderIdentity': 'one', 'leaseDurationSeconds': 600}");
        await site.RenewLeaseAsync(DateTimeOffset.UtcNow);
        await site.AddStandbyAsync("dr");
        return site;
    }

    public ValueTask DisposeAsync() => fixture.DisposeAsync();
}

/// <summary>Fields are the inside of a JSON object, with single quotes.</summary>
internal sealed class StandbySite(KubeApiServer server, string space)
{
    public string Namespace => space;

    public Coloctl Admin { get; } = new(server.AdminKubeconfig, space);

    public Task AddStandbyAsync(string name) => CreateAsync(Standby.Plural, Standby.KindName, name, "'spec': {'target': 'offsite'}");

    public Task AddVmAsync(string name, bool runs) => CreateAsync(
        ProtectedVirtualMachine.Plural, ProtectedVirtualMachine.KindName, name,
        $"'spec': {{'memory': '1Gi', 'running': {(runs ? "true" : "false")}, 'disks': [{{'name': 'root', 'volume': '{name}'}}]}}");

    public Task RenewLeaseAsync(DateTimeOffset time) =>
        PatchAsync("leases", "colo-operator", $"'spec': {{'renewTime': '{ColoCluster.Time(time)[..^1]}.000000Z'}}");

    public StandbyWorkload Workload(string name, WorkloadPhase phase, TimeSpan? age = null, WorkloadKind kind = WorkloadKind.Vm) =>
        new() { Namespace = space, Kind = kind, Name = name, Phase = phase, AppliedTime = DateTimeOffset.UtcNow - age };

    public Task ReportAsync(params StandbyWorkload[] workloads) => ReportAsync(new StandbyStatus { Workloads = workloads });

    /// <summary>Keeps the answer and the drills, unless the status has them.</summary>
    public Task ReportAsync(StandbyStatus status, string ready = "True") => SendAsync(
        HttpMethod.Patch, PathOf(Standby.Plural) + "/dr/status", new JsonObject
        {
            ["status"] = JsonSerializer.SerializeToNode(
                status with
                {
                    ObservedGeneration = 1,
                    Conditions = [new() { Type = ConditionType.Ready, Status = ready, Reason = "Reason", Message = "The summary." }],
                },
                VolumeDocument.JsonOptions),
        });

    public Task AnswerAsync(string request, StandbyStep step, string message) => PatchAsync(
        Standby.Plural, "dr/status", $"'status': {{'request': {{'request': '{request}', 'step': '{step}', 'message': '{message}'}} }}");

    public async Task<string?> RequestAsync() =>
        (string?)(await SendAsync(HttpMethod.Get, PathOf(Standby.Plural) + "/dr"))["metadata"]!["annotations"]?[StandbyRequest.Annotation];

    public async Task<string> UntilRequestedAsync(string? former = null)
    {
        await Eventually.TrueAsync(async () => await RequestAsync() != former, "a request is made");
        return (await RequestAsync())!;
    }

    public Task CreateAsync(string plural, string kind, string name, string fields) => SendAsync(
        HttpMethod.Post, PathOf(plural),
        Parse($"'apiVersion': '{VersionOf(plural)}', 'kind': '{kind}', 'metadata': {{'name': '{name}'}}, {fields}"));

    public Task PatchAsync(string plural, string name, string fields) =>
        SendAsync(HttpMethod.Patch, $"{PathOf(plural)}/{name}", Parse(fields));

    public Task DeleteAsync(string plural, string name) => SendAsync(HttpMethod.Delete, $"{PathOf(plural)}/{name}");

    private static string VersionOf(string plural) => plural switch
    {
        "leases" => "coordination.k8s.io/v1",
        "pods" => "v1",
        _ => ReplicatedVolume.GroupVersion,
    };

    private static JsonNode Parse(string fields) => JsonNode.Parse($"{{{fields.Replace('\'', '"')}}}")!;

    private string PathOf(string plural) =>
        $"/{(VersionOf(plural) == "v1" ? "api" : "apis")}/{VersionOf(plural)}/namespaces/{space}/{plural}";

    private async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode? body = null)
    {
        KubeAnswer answer =
            await server.SendAsync(method, path, body, method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
        return answer.Body;
    }
}
