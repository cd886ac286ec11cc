using System.Net;
using System.Text.Json;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Kubernetes.Tests;

public sealed class TenantLimitTests(KubeApiServerFixture kube) : IDisposable
{
    /// <summary>A namespace has room for four.</summary>
    private static readonly ResourceType<V1ConfigMap> Type = Cluster.ConfigMapType with { MaxTenantBytes = 16 << 10 };

    private readonly k8s.Kubernetes client = Cluster.Connect(kube.Server);

    [Fact]
    public async Task A_namespace_with_too_many_objects_displaces_none_and_gets_room_when_it_deletes_some()
    {
        (string greedy, string modest) = (await kube.NewNamespaceAsync(), await kube.NewNamespaceAsync());
        ResourceClient<V1ConfigMap> maps = new(client, Type);
        foreach (string name in new[] { "a", "b", "c", "d", "e" })
        {
            await maps.CreateAsync(greedy, Cluster.ConfigMap(name, label: greedy), default);
        }

        await maps.CreateAsync(modest, Cluster.ConfigMap("z", label: greedy), default);
        ListOptions both = new() { LabelSelector = $"group={greedy}" };
        ResourceList<V1ConfigMap> list = await maps.SelectAsync(both, _ => true, default);
        list.Items.Select(map => map.Key.Name).ShouldBe(["a", "b", "c", "d", "z"], ignoreOrder: true);
        (list.Unknown.MayInclude(new(greedy, "e")), list.Unknown.AnyIn(modest)).ShouldBe((true, false));
        (await Should.ThrowAsync<ApiException>(() => maps.ListAsync(both, default))).Kind.ShouldBe(ApiErrorKind.TooLong);

        await using Following<V1ConfigMap> following =
            new(client, Type, new() { LabelSelector = both.LabelSelector, WatchTimeout = TimeSpan.FromSeconds(1) });
        await following.Informer.Synced;
        following.Names.ShouldBe(["a", "b", "c", "d", "z"]);
        await maps.DeleteAsync(new(greedy, "a"), null, default);
        await Eventually.TrueAsync(() => !following.Informer.Unknown.AnyIn(greedy), "the refused object is admitted");
        following.Names.ShouldBe(["b", "c", "d", "e", "z"]);

        await maps.MergePatchAsync(new(greedy, "b"), Cluster.ValuePatch(new('x', 10_000)), null, default);
        await Eventually.TrueAsync(() => following.Changes.Contains("-b"), "the object has outgrown the share");
        following.Names.ShouldBe(["c", "d", "e", "z"]);
        following.Informer.Unknown.Named.ShouldHaveSingleItem().Key.Name.ShouldBe("b");
    }

    [Fact]
    public async Task A_list_whose_full_pages_time_out_is_read_in_smaller_ones()
    {
        string space = await kube.NewNamespaceAsync();
        await new ResourceClient<V1ConfigMap>(client, Type).CreateAsync(space, Cluster.ConfigMap("a"), default);
        using k8s.Kubernetes slow = Cluster.Connect(kube.Server, null, new FullPagesHang());
        ResourceClient<V1ConfigMap> maps = new(slow, Type) { RequestTimeout = TimeSpan.FromSeconds(4) };

        (await maps.ListAsync(new() { Namespace = space }, default)).Items.ShouldHaveSingleItem();
    }

    [Fact]
    public void In_a_full_budget_the_largest_tenant_yields_its_unused_objects_first_in_any_order_of_the_list()
    {
        (string Tenant, int Count, bool IsInUse)[] groups = [("a", 90, false), ("b", 60, false), ("b", 30, true), ("victim", 20, true)];
        foreach (var order in new[] { groups, [.. groups.Reverse()] })
        {
            ResourceCache<V1ConfigMap> cache = Fill(share: 100, budget: 100, order);

            cache.List().CountBy(map => map.Key.Namespace).ToDictionary()
                .ShouldBe(new Dictionary<string, int> { ["a"] = 40, ["b"] = 40, ["victim"] = 20 }, ignoreOrder: true);
            cache.List().Count(map => map.Value.Immutable == true).ShouldBe(50);
        }
    }

    [Fact]
    public void After_a_restart_waiting_objects_take_no_room_from_those_in_use()
    {
        ResourceCache<V1ConfigMap> cache = Fill(share: 100, budget: 1000, [("a", 100, false), ("a", 120, true)]);

        cache.List().Count(map => map.Value.Immutable == true).ShouldBe(120);
        (cache.Unknown.LacksRoom("a", "a"), cache.Unknown.AnyIn("a", "other")).ShouldBe((true, false));
    }

    [Fact]
    public void In_a_full_budget_an_object_in_use_can_grow_and_yields_to_no_waiting_one()
    {
        ResourceCache<V1ConfigMap> cache = Fill(share: 100, budget: 50, [("a", 50, true), ("b", 10, false)]);
        V1ObjectMeta changed = new() { NamespaceProperty = "a", Name = "True-0", ResourceVersion = "2" };

        cache.Apply(new(new(changed, new() { Immutable = true }), 2 << 20, default));

        cache.List().Count(map => map.Value.Immutable == true).ShouldBe(50);
        cache.Get(new("a", "True-0"))!.ResourceVersion.ShouldBe("2");
    }

    [Fact]
    public void A_tenant_gets_a_minimum_although_other_caches_have_filled_the_budget() =>
        Fill(share: 100, budget: 0, [("a", 3, false)]).List().Count.ShouldBe(1);

    [Fact]
    public void Beyond_the_names_that_are_kept_every_object_of_that_namespace_is_unknown_until_a_list_shows_otherwise()
    {
        ResourceCache<V1ConfigMap> cache = new(Type, new MemoryBudget(0), map => map.Key.Namespace);
        for (int i = 0; i <= UnknownObjects.MaxNamedInNamespace; i++)
        {
            cache.Apply(new(null, 0, new(new() { NamespaceProperty = "greedy", Name = $"{i}" }, "too large")));
        }

        cache.Unknown.Named.Count.ShouldBe(UnknownObjects.MaxNamedInNamespace);
        (cache.Unknown.MayInclude(new("greedy", "any")), cache.Unknown.MayInclude(new("modest", "any"))).ShouldBe((true, false));
        cache.BeginList();
        cache.Unknown.MayInclude(new("greedy", "any")).ShouldBeTrue();
        cache.EndList();
        cache.Unknown.AnyIn("greedy").ShouldBeFalse();
    }

    [Fact]
    public async Task An_object_that_is_too_large_is_refused_by_every_read_and_is_not_taken_for_absent()
    {
        ObjectKey key = new(await kube.NewNamespaceAsync(), "large");
        ResourceClient<V1ConfigMap> maps = new(client, Type with { MaxObjectBytes = 4096 });
        using k8s.Kubernetes limited = Cluster.Connect(kube.Server, null, new ReplyLimit(4096));
        using SemaphoreSlim slots = new(1);

        (await Should.ThrowAsync<ApiException>(() => maps.CreateAsync(key.Namespace, Cluster.ConfigMap("large", new('x', 5000)), default)))
            .Kind.ShouldBe(ApiErrorKind.TooLong);
        (await Should.ThrowAsync<ApiException>(() => maps.FindAsync(key, default))).Kind.ShouldBe(ApiErrorKind.TooLong);
        (await Should.ThrowAsync<HttpOperationException>(() => limited.CoreV1.ReadNamespacedConfigMapAsync(key.Name, key.Namespace)))
            .Response.StatusCode.ShouldBe(HttpStatusCode.RequestEntityTooLarge);
        (await Should.ThrowAsync<ApiException>(() => maps.AnyAsync(new() { Namespace = key.Namespace }, 10, slots, _ => false, default)))
            .Message.ShouldContain("large is not readable");
        (await maps.DeleteAsync(key, null, default)).ShouldBeTrue();
    }

    [Fact]
    public async Task Deeply_nested_managed_fields_make_no_object_unreadable()
    {
        Resource<Widget> widget = await Widgets.CreateAsync(kube, client);
        string deep = string.Concat(Enumerable.Repeat("{\"f:a\":", 100)) + "{}" + new string('}', 100);
        string patch = $$"""
            {"metadata": {"managedFields": [
              {"manager": "m", "operation": "Update", "apiVersion": "test.colo.dev/v1", "fieldsType": "FieldsV1", "fieldsV1": {{deep}} }]} }
            """;
        ResourceClient<Widget> widgets = new(client, Widgets.Type);
        using StringContent content = new(patch, null, "application/merge-patch+json");
        Uri address = new(client.BaseUri, Widgets.Type.ObjectPath(widget.Key));
        using HttpResponseMessage stored = await client.HttpClient.PatchAsync(address, content);
        (await stored.Content.ReadAsStringAsync()).ShouldContain(deep);
        using k8s.Kubernetes limited = Cluster.Connect(kube.Server, null, new ReplyLimit(4096));

        (await widgets.ListAsync(new() { Namespace = widget.Key.Namespace }, default)).Items.ShouldHaveSingleItem();
        JsonElement read = await limited.CustomObjects
            .GetNamespacedCustomObjectAsync<JsonElement>("test.colo.dev", "v1", widget.Key.Namespace, "widgets", widget.Key.Name);
        read.GetProperty("spec").GetProperty("size").GetInt32().ShouldBe(1);
    }

    public void Dispose() => client.Dispose();

    /// <summary>Each object takes 1 MiB.</summary>
    private static ResourceCache<V1ConfigMap> Fill(long share, long budget, (string Tenant, int Count, bool IsInUse)[] groups)
    {
        ResourceType<V1ConfigMap> type = Type with { MaxTenantBytes = share << 20, IsInUse = map => map.Immutable == true };
        ResourceCache<V1ConfigMap> cache = new(type, new MemoryBudget(budget << 20), map => map.Key.Namespace);
        foreach ((string tenant, int count, bool isInUse) in groups)
        {
            for (int i = 0; i < count; i++)
            {
                V1ObjectMeta metadata = new() { NamespaceProperty = tenant, Name = $"{isInUse}-{i}", ResourceVersion = "1" };
                cache.Apply(new(new(metadata, new() { Immutable = isInUse }), 1 << 20, default));
            }
        }

        return cache;
    }

    private sealed class FullPagesHang : DelegatingHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            bool isFull = request.RequestUri!.Query.Contains($"limit={InformerOptions.DefaultPageSize}", StringComparison.Ordinal);
            await Task.Delay(isFull ? Timeout.Infinite : 0, cancellationToken);
            return await base.SendAsync(request, cancellationToken);
        }
    }
}
