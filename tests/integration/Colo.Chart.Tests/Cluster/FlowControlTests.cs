using System.Globalization;
using System.IO.Pipelines;
using System.Net;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Chart.Tests.Cluster;

/// <summary>An API server with one seat or two in each priority level. A request whose body never ends stands for a slow one.</summary>
[Trait("Run", "rare")]
public sealed class FlowControlTests
{
    private const string Own = ColoChart.Namespace;
    private const string Leases = $"/apis/coordination.k8s.io/v1/namespaces/{Own}/leases";
    private const string Shop = "/apis/colo.dev/v1alpha1/namespaces/shop";
    private const string Flow = "/apis/flowcontrol.apiserver.k8s.io/v1";
    private const string Screen = "/apis/subresources.colo.dev/v1alpha1/namespaces/shop/protectedvirtualmachines/erp/vnc";
    private const string Level = ColoChart.Release + "-";

    /// <summary>More than a level can borrow.</summary>
    private const int SlowRequests = 20;

    private static readonly KubeUser Operator = Account(Own, "colo-operator");
    private static readonly KubeUser Agent = Account(Own, "colo-operator-agent");
    private static readonly KubeUser Tenant = Account("shop", "controller");

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Neither_other_clients_nor_the_records_of_a_tenant_hold_up_a_Lease()
    {
        Assert.SkipUnless(await KubePrograms.AreAvailableAsync(), "Kubernetes is missing");
        await using KubeApiServer server = await KubeApiServer.StartAsync(
            "--enable-priority-and-fairness=true", "--max-requests-inflight=4", "--max-mutating-requests-inflight=2",
            "--authorization-mode=AlwaysAllow");
        await server.InstallCrdAsync();
        HttpClient http = server.Http;
        string manifests = (await ColoChart.TryTemplateAsync(
            ColoChart.Newest, "--set=vm.enabled=true", "--show-only=templates/flow-control.yaml")).EnsureSuccess();
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(Token);
        List<Task> slow = [];
        try
        {
            await Eventually.TrueAsync(async () => await LevelOfAsync(Agent, HttpMethod.Get, Leases) == "workload-low", "it has levels");
            await FillAsync(Tenant, "workload-low");
            Task<string> starved = LevelOfAsync(Agent, HttpMethod.Get, Leases, end.Token);
            slow.Add(starved);
            await Eventually.TrueAsync(async () => await HeldInAsync("workload-low") > SlowRequests, "the Lease has joined the queue");
            starved.IsCompleted.ShouldBeFalse();

            await server.Admin.ApplyAsync(manifests, "--server-side", "--validate=false");
            await Eventually.TrueAsync(
                async () => (await server.SendAsync(HttpMethod.Get, $"{Flow}/flowschemas")).Body["items"]!.AsArray()
                    .All(schema => (string?)schema!["status"]?["conditions"]?[0]?["reason"] == "Found"),
                "the API server has read the schemas");
            foreach ((KubeUser user, HttpMethod method, string path, string level) in new[]
            {
                (Agent, HttpMethod.Patch, $"{Leases}/colo-agent-a", "leases"),
                (Operator, HttpMethod.Put, $"{Leases}/colo-operator", "leases"),
                (Agent, HttpMethod.Get, $"{Shop}/replicatedvolumes/v", "failover"),
                (Agent, HttpMethod.Patch, $"{Shop}/replicatedvolumes/v/status", "failover"),
                (Operator, HttpMethod.Patch, $"{Shop}/protectedvirtualmachines/erp/status", "failover"),
                (Operator, HttpMethod.Post, $"/api/v1/namespaces/{Own}/pods", "failover"),
                (Tenant, HttpMethod.Get, Screen, "sessions"),
            })
            {
                (await LevelOfAsync(user, method, path)).ShouldBe(Level + level, $"{method} {path}");
            }

            await FillAsync(Operator, Level + "failover");
            (await LevelOfAsync(Agent, HttpMethod.Get, Leases)).ShouldBe(Level + "leases");
        }
        finally
        {
            await end.CancelAsync();
            await Task.WhenAll(slow).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        // A tenant can cause any number of the last two by opening sessions.
        (await LevelOfAsync(Tenant, HttpMethod.Get, Leases)).ShouldBe("workload-low");
        (await LevelOfAsync(Tenant, HttpMethod.Patch, $"{Shop}/replicatedvolumes/v/status")).ShouldBe("workload-low");
        (await LevelOfAsync(Operator, HttpMethod.Get, $"{Shop}/protectedvirtualmachines/erp")).ShouldBe("workload-low");
        (await LevelOfAsync(Operator, HttpMethod.Post, "/apis/authorization.k8s.io/v1/subjectaccessreviews")).ShouldBe("workload-low");

        async Task FillAsync(KubeUser user, string level)
        {
            slow.AddRange(Enumerable.Range(0, SlowRequests).Select(_ => SendSlowlyAsync(user)));
            await Eventually.TrueAsync(async () => await HeldInAsync(level) >= SlowRequests, $"{level} is full");
        }

        async Task SendSlowlyAsync(KubeUser user)
        {
            using HttpRequestMessage request = Request(user, HttpMethod.Patch, $"{Shop}/replicatedvolumes/v/status");
            Pipe body = new();
            await body.Writer.WriteAsync("{"u8.ToArray(), Token);
            request.Content = new StreamContent(body.Reader.AsStream()) { Headers = { ContentType = new("application/merge-patch+json") } };
            request.Headers.ExpectContinue = true;
            using HttpResponseMessage answer = await http.SendAsync(request, end.Token);
        }

        // The columns are the name, the queues in use, idle, quiescing, waiting and executing.
        async Task<int> HeldInAsync(string level) =>
            (await http.GetStringAsync(new Uri(server.Address, "/debug/api_priority_and_fairness/dump_priority_levels"), Token)).Split('\n')
                .Select(line => line.Split(',', StringSplitOptions.TrimEntries)).Where(row => row[0] == level)
                .Sum(row => row[4..6].Sum(count => int.Parse(count, CultureInfo.InvariantCulture)));

        async Task<string> LevelOfAsync(KubeUser user, HttpMethod method, string path, CancellationToken? token = null)
        {
            using HttpRequestMessage request = Request(user, method, path);
            using HttpResponseMessage answer = await http.SendAsync(request, token ?? Token);
            answer.StatusCode.ShouldNotBe(HttpStatusCode.TooManyRequests, path);
            string uid = answer.Headers.GetValues("X-Kubernetes-PF-PriorityLevel-UID").Single();
            KubeAnswer levels = await server.SendAsync(HttpMethod.Get, $"{Flow}/prioritylevelconfigurations");
            return levels.Body["items"]!.AsArray().Select(level => level!["metadata"]!)
                .Where(level => (string?)level["uid"] == uid).Select(level => (string)level["name"]!).SingleOrDefault("");
        }

        HttpRequestMessage Request(KubeUser user, HttpMethod method, string path)
        {
            HttpRequestMessage request = new(method, new Uri(server.Address, path));
            user.Impersonate(request.Headers);
            return request;
        }
    }

    private static KubeUser Account(string space, string name) =>
        KubeUser.ServiceAccount(space, name, node: null) with { Group = "system:serviceaccounts" };
}
