using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Extensions.Logging.Abstractions;
using k8s.Models;

namespace Colo.Kubernetes.Tests;

public sealed class InformerTests(KubeApiServerFixture kube) : IDisposable
{
    private readonly k8s.Kubernetes client = Cluster.Connect(kube.Server);

    public void Dispose() => client.Dispose();

    [Fact]
    public async Task An_object_that_is_created_changed_and_deleted_is_reported_in_that_order()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        await maps.CreateAsync(ns, Cluster.ConfigMap("before"), default);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        await following.Informer.Synced;
        following.Changes.ShouldContain("+before", "Synced promises that the first list was reported");

        ObjectKey key = new(ns, "one");
        await maps.CreateAsync(ns, Cluster.ConfigMap("one"), default);
        Resource<V1ConfigMap> changed = await maps.MergePatchAsync(key, Cluster.ValuePatch("2"), null, default);
        await Eventually.TrueAsync(() => following.Informer.Get(key)?.ResourceVersion == changed.ResourceVersion, "the change arrives");
        following.Informer.Get(key)!.Value.Data["value"].ShouldBe("2");
        (await maps.DeleteAsync(key, null, default)).ShouldBeTrue();
        await Eventually.TrueAsync(() => following.Informer.Get(key) is null, "the deletion arrives");

        following.Changes.Where(t => t.EndsWith("one", StringComparison.Ordinal)).ShouldBe(["+one", "~one", "-one"]);
        following.Informer.Requests.ShouldBe((1, 1));
    }

    [Fact]
    public async Task A_list_of_many_pages_is_whole()
    {
        string ns = await kube.NewNamespaceAsync();
        string[] names = [.. Enumerable.Range(0, 23).Select(i => $"map-{i:00}")];
        await Parallel.ForEachAsync(names, async (name, token) =>
            await Cluster.ConfigMaps(client).CreateAsync(ns, Cluster.ConfigMap(name), token));
        await using Following<V1ConfigMap> following =
            new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns, PageSize = 5 });
        await following.Informer.Synced;
        following.Names.ShouldBe(names);
        (await Cluster.ConfigMaps(client).ListAsync(new ListOptions { Namespace = ns }, default)).Items.Count.ShouldBe(names.Length);
    }

    [Fact]
    public async Task An_object_that_stops_matching_the_selector_is_reported_as_deleted()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        await maps.CreateAsync(ns, Cluster.ConfigMap("mine", label: "a"), default);
        await maps.CreateAsync(ns, Cluster.ConfigMap("other", label: "b"), default);
        await using Following<V1ConfigMap> following =
            new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns, LabelSelector = "group=a" });
        await following.Informer.Synced;
        following.Names.ShouldBe(["mine"]);

        JsonObject patch = new() { ["metadata"] = new JsonObject { ["labels"] = new JsonObject { ["group"] = null } } };
        await maps.MergePatchAsync(new ObjectKey(ns, "mine"), patch, null, default);
        await Eventually.TrueAsync(() => following.Changes.Contains("-mine"), "it left the selection");
        following.Names.ShouldBeEmpty();
    }

    [Fact]
    public async Task An_object_that_does_not_parse_is_reported_and_hides_no_other()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        await maps.CreateAsync(ns, Cluster.ConfigMap("bad", "many"), default);
        await maps.CreateAsync(ns, Cluster.ConfigMap("good", "3"), default);
        ResourceType<Counted> type = new(string.Empty, "v1", "configmaps", new JsonSerializerOptions(JsonSerializerDefaults.Web));
        Informer<Counted> informer = new(
            client, type, new InformerOptions { Namespace = ns }, TimeProvider.System, NullLogger.Instance);
        using CancellationTokenSource stop = new();
        List<string> unreadable = [];
        informer.Unreadable += u => unreadable.Add(u.Key.Name);
        Task running = informer.RunAsync(stop.Token);
        await informer.Synced;
        informer.Get(new ObjectKey(ns, "good"))!.Value.Data.Value.ShouldBe(3);
        informer.Get(new ObjectKey(ns, "bad")).ShouldBeNull();
        unreadable.ShouldBe(["bad"]);

        // The last readable version stays. A controller that considered the object deleted would do harm.
        await maps.MergePatchAsync(new ObjectKey(ns, "good"), Cluster.ValuePatch("few"), null, default);
        await Eventually.TrueAsync(() => unreadable.Count == 2, "the second is told");
        informer.Get(new ObjectKey(ns, "good"))!.Value.Data.Value.ShouldBe(3);
        await maps.MergePatchAsync(new ObjectKey(ns, "bad"), Cluster.ValuePatch("4"), null, default);
        await Eventually.TrueAsync(() => informer.Get(new ObjectKey(ns, "bad")) is not null, "it is readable now");
        await stop.CancelAsync();
        await running;
    }

    [Fact, Trait("Run", "rare")]
    public async Task Objects_that_are_too_large_are_not_kept_and_hide_no_other()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        await maps.CreateAsync(ns, Cluster.ConfigMap("small"), default);

        // Together they are longer than a page may be.
        string megabyte = new('x', 1_000_000);
        string[] large = [.. Enumerable.Range(0, 40).Select(i => $"large-{i:00}")];
        await Parallel.ForEachAsync(large, async (name, token) => await maps.CreateAsync(ns, Cluster.ConfigMap(name, megabyte), token));
        Informer<V1ConfigMap> informer = new(
            client, Cluster.ConfigMapType with { MaxObjectBytes = 4096 }, new InformerOptions { Namespace = ns }, TimeProvider.System,
            NullLogger.Instance);
        List<UnreadableObject> unreadable = [];
        informer.Unreadable += unreadable.Add;
        using CancellationTokenSource stop = new();
        Task running = informer.RunAsync(stop.Token);
        await informer.Synced;
        await stop.CancelAsync();
        await running;

        informer.List().ShouldHaveSingleItem().Metadata.Name.ShouldBe("small");
        unreadable.Select(u => u.Key.Name).ShouldBe(large, ignoreOrder: true);
        unreadable[0].Reason.ShouldContain("at most 4 KiB are allowed");
    }

    /// <summary>Any user who may edit an object can store a time of year 0 or very deep nesting. .NET reads neither by default.</summary>
    [Fact]
    public async Task Objects_that_only_the_API_server_can_read_hide_no_other()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1Lease> leases = new(client, ResourceTypes.Leases);
        foreach (string name in new[] { "time", "managed-time", "deep", "sound" })
        {
            JsonObject lease =
                new() { ["apiVersion"] = "coordination.k8s.io/v1", ["kind"] = "Lease", ["metadata"] = new JsonObject { ["name"] = name } };
            await leases.CreateAsync(ns, lease, default);
        }

        string deep = string.Concat(Enumerable.Repeat("{\"f:a\":", 100)) + "{}" + new string('}', 100);
        await ManageAsync("managed-time", "0000-01-01T00:00:00Z", "{}");
        await ManageAsync("deep", "2026-01-01T00:00:00Z", deep);
        JsonNode time = JsonNode.Parse("""{"spec":{"renewTime":"0000-01-01T00:00:00.000000Z"}}""")!;
        (await Should.ThrowAsync<ApiException>(() => leases.MergePatchAsync(new(ns, "time"), time, null, default))).Kind
            .ShouldBe(ApiErrorKind.Malformed);

        await using Following<V1Lease> following = new(client, ResourceTypes.Leases, new InformerOptions { Namespace = ns });
        await following.Informer.Synced;
        following.Names.ShouldContain("sound");
        following.Names.ShouldNotContain("time");

        await ManageAsync("sound", "2026-01-01T00:00:00Z", deep);
        await leases.MergePatchAsync(new(ns, "time"), JsonNode.Parse("""{"spec":{"renewTime":null}}""")!, null, default);
        await Eventually.TrueAsync(() => following.Names.Contains("time"), "the watch goes on");

        async Task ManageAsync(string name, string at, string fields)
        {
            // As text, because .NET does not write such depth either.
            string entry = $"{{\"manager\":\"m\",\"operation\":\"Update\",\"apiVersion\":\"v1\",\"time\":\"{at}\","
                + $"\"fieldsType\":\"FieldsV1\",\"fieldsV1\":{fields}}}";
            using HttpRequestMessage patch = new(
                HttpMethod.Patch, new Uri(client.BaseUri, $"apis/coordination.k8s.io/v1/namespaces/{ns}/leases/{name}"))
            {
                Content = new StringContent(
                    $"{{\"metadata\":{{\"managedFields\":[{entry}]}}}}", Encoding.UTF8, "application/merge-patch+json"),
            };
            using HttpResponseMessage answer = await client.HttpClient.SendAsync(patch);
            answer.StatusCode.ShouldBe(HttpStatusCode.OK);
        }
    }

    [Fact]
    public async Task A_handler_that_throws_stops_nothing()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        following.Informer.Changed += _ => throw new InvalidOperationException("a bug of the handler");
        await Cluster.ConfigMaps(client).CreateAsync(ns, Cluster.ConfigMap("one"), default);
        await Cluster.ConfigMaps(client).CreateAsync(ns, Cluster.ConfigMap("two"), default);
        await Eventually.TrueAsync(() => following.Changes.Contains("+two"), "the second is delivered after the first one's handler threw");
    }

    [Fact]
    public async Task More_objects_than_fit_in_a_page_are_followed_through_changes_of_each()
    {
        const int Count = 600;
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = 16 };
        await Parallel.ForAsync(0, Count, parallel, async (i, token) => await maps.CreateAsync(ns, Cluster.ConfigMap($"map-{i}"), token));
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        await following.Informer.Synced;
        following.Informer.List().Count.ShouldBe(Count);
        following.Informer.List().ShouldBeSameAs(following.Informer.List(), "no copy is made where nothing changed");

        await Parallel.ForAsync(0, Count, parallel, async (i, token) =>
            await maps.MergePatchAsync(new ObjectKey(ns, $"map-{i}"), Cluster.ValuePatch("2"), null, token));
        await Eventually.TrueAsync(() => following.Informer.List().All(o => o.Value.Data["value"] == "2"), "every change arrives");
        following.Informer.Requests.ShouldBe((1, 1));
        following.Informer.List().ShouldAllBe(o => o.Metadata.ManagedFields == null);
    }

    private sealed record Counted(CountedData Data);

    private sealed record CountedData([property: System.Text.Json.Serialization.JsonNumberHandling(
        System.Text.Json.Serialization.JsonNumberHandling.AllowReadingFromString)] int Value);
}
