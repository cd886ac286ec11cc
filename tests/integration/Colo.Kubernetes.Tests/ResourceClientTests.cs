using System.Net;
using Colo.Contracts;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing.Kube;
using k8s.Models;

namespace Colo.Kubernetes.Tests;

public sealed class ResourceClientTests(KubeApiServerFixture kube) : IDisposable
{
    private readonly k8s.Kubernetes client = Cluster.Connect(kube.Server);

    public void Dispose() => client.Dispose();

    [Fact]
    public async Task A_request_after_the_shutdown_of_its_client_fails_as_unreachable()
    {
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        client.Dispose();

        (await KindAsync(() => maps.GetAsync(new ObjectKey("default", "one"), default))).ShouldBe(ApiErrorKind.Unreachable);
    }

    [Fact]
    public async Task A_refusal_that_overtakes_the_body_of_its_request_keeps_its_reason()
    {
        using k8s.Kubernetes stranger = KubernetesConnection.Open(
            Kubeconfig.Find(await kube.Server.KubeconfigForUserAsync("stranger")), new FirstStreamIsClosed());

        (await KindAsync(() => Cluster.ConfigMaps(stranger).CreateAsync("default", Cluster.ConfigMap("one"), default)))
            .ShouldBe(ApiErrorKind.Forbidden);
    }

    [Fact]
    public async Task Each_refusal_of_the_server_has_its_kind()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        Resource<V1ConfigMap> map = await maps.CreateAsync(ns, Cluster.ConfigMap("one"), default);
        ObjectKey key = map.Key;

        (await KindAsync(() => maps.GetAsync(new ObjectKey(ns, "nobody"), default))).ShouldBe(ApiErrorKind.NotFound);
        (await maps.FindAsync(new ObjectKey(ns, "nobody"), default)).ShouldBeNull();
        (await maps.DeleteAsync(new ObjectKey(ns, "nobody"), null, default)).ShouldBeFalse();
        (await KindAsync(() => maps.CreateAsync(ns, Cluster.ConfigMap("one"), default))).ShouldBe(ApiErrorKind.AlreadyExists);
        (await KindAsync(() => maps.CreateAsync(ns, Cluster.ConfigMap("No Name"), default))).ShouldBe(ApiErrorKind.Invalid);
        (await KindAsync(() => maps.DeleteAsync(key, uid: "another", default))).ShouldBe(ApiErrorKind.Conflict);

        JsonArray failing = [new JsonObject { ["op"] = "test", ["path"] = "/data/value", ["value"] = "9" }];
        (await KindAsync(() => maps.JsonPatchAsync(key, failing, null, default))).ShouldBe(ApiErrorKind.Invalid);

        JsonObject stale = Cluster.ConfigMap("one", "2");
        stale["metadata"]!["resourceVersion"] = map.ResourceVersion;
        await maps.ReplaceAsync(key, stale.DeepClone(), null, default);
        (await KindAsync(() => maps.ReplaceAsync(key, stale, null, default))).ShouldBe(ApiErrorKind.Conflict);
        (await maps.DeleteAsync(key, uid: map.Uid, default)).ShouldBeTrue();
    }

    [Fact]
    public async Task A_request_without_permission_is_forbidden()
    {
        string kubeconfig = await kube.Server.KubeconfigForUserAsync("nobody-in-particular");
        using k8s.Kubernetes stranger = KubernetesConnection.Open(Kubeconfig.Find(kubeconfig));
        ApiException refused = await Should.ThrowAsync<ApiException>(
            () => Cluster.ConfigMaps(stranger).GetAsync(new ObjectKey("default", "one"), default));
        refused.Kind.ShouldBe(ApiErrorKind.Forbidden);
        refused.StatusCode.ShouldBe((int)HttpStatusCode.Forbidden);
        refused.Message.ShouldContain("nobody-in-particular");
        refused.IsTransient.ShouldBeFalse();
    }

    [Fact]
    public async Task A_timeout_is_unreachable_and_the_callers_own_cancellation_is_not()
    {
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, forwarder.Address);
        ResourceClient<V1ConfigMap> maps = new(through, Cluster.ConfigMapType) { RequestTimeout = TimeSpan.FromSeconds(1) };
        ObjectKey key = new("default", "one");
        ResourceClient<V1ConfigMap> patient = new(through, Cluster.ConfigMapType);
        (await patient.FindAsync(key, default)).ShouldBeNull();
        forwarder.Silence();
        ApiException silent = await Should.ThrowAsync<ApiException>(() => maps.GetAsync(key, default));
        silent.Kind.ShouldBe(ApiErrorKind.Unreachable);
        silent.IsTransient.ShouldBeTrue();

        using CancellationTokenSource cancelled = new(TimeSpan.FromMilliseconds(100));
        await Should.ThrowAsync<OperationCanceledException>(() => patient.GetAsync(key, cancelled.Token));
    }

    [Fact]
    public async Task A_collection_is_enumerated_whole_and_one_page_at_a_time()
    {
        string ns = await kube.NewNamespaceAsync();
        string[] names = ["a", "b", "c", "d", "e"];
        foreach (string name in names)
        {
            await Cluster.ConfigMaps(client).CreateAsync(ns, Cluster.ConfigMap(name), default);
        }

        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, forwarder.Address);
        ResourceClient<V1ConfigMap> maps = new(through, Cluster.ConfigMapType) { RequestTimeout = TimeSpan.FromSeconds(1) };
        ListOptions all = new() { Namespace = ns };
        (await maps.EnumerateAsync(all, pageSize: 2, default).Select(m => m.Key.Name).ToArrayAsync()).ShouldBe(names);

        // The first page is here. The second one was not asked for yet.
        await using IAsyncEnumerator<Resource<V1ConfigMap>> items = maps.EnumerateAsync(all, pageSize: 2, default).GetAsyncEnumerator();
        (await items.MoveNextAsync()).ShouldBeTrue();
        forwarder.Silence();
        (await items.MoveNextAsync()).ShouldBeTrue();
        (await Should.ThrowAsync<ApiException>(async () => await items.MoveNextAsync())).Kind.ShouldBe(ApiErrorKind.Unreachable);
    }

    [Fact]
    public async Task Requests_are_counted_by_code_and_method()
    {
        string ns = await kube.NewNamespaceAsync();
        await Cluster.ConfigMaps(client).FindAsync(new ObjectKey(ns, "nobody"), default);
        using MemoryStream exported = new();
        await Prometheus.Metrics.DefaultRegistry.CollectAndExportAsTextAsync(exported);
        System.Text.Encoding.UTF8.GetString(exported.ToArray()).ShouldContain("""rest_client_requests_total{code="404",method="GET"}""");
    }

    private static async Task<ApiErrorKind> KindAsync(Func<Task> call) => (await Should.ThrowAsync<ApiException>(call)).Kind;

    /// <summary>Fails the first request as HttpClient does after RST_STREAM with the code STREAM_CLOSED.</summary>
    private sealed class FirstStreamIsClosed : DelegatingHandler
    {
        private int requests;

        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken) =>
            ++requests == 1
                ? throw new HttpRequestException("the stream was reset", new HttpProtocolException(5, "STREAM_CLOSED", null))
                : base.SendAsync(request, cancellationToken);
    }
}
