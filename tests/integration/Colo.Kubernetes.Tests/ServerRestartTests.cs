using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s.Models;

namespace Colo.Kubernetes.Tests;

/// <summary>Stops, freezes and compacts a dedicated API server while informers run.</summary>
public sealed class ServerRestartTests(KubeApiServerFixture own) : IClassFixture<KubeApiServerFixture>
{
    private static readonly InformerOptions Impatient = new()
    {
        IdleTimeout = TimeSpan.FromSeconds(3),
        RequestTimeout = TimeSpan.FromSeconds(5),
        MaxBackoff = TimeSpan.FromSeconds(1),
    };

    private string space = "";

    [Fact, Trait("Run", "rare")]
    public async Task A_compaction_and_a_restart_while_the_watch_was_cut_off_leave_nothing_missed_and_no_phantom()
    {
        KubeApiServer server = own.Server;
        space = await own.NewNamespaceAsync();
        using k8s.Kubernetes direct = Cluster.Connect(server);
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(direct);
        await CreateAsync(maps, 0, 30);
        await using Forwarder forwarder = new(server.Address);
        using k8s.Kubernetes client = Cluster.Connect(server, forwarder.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = space });
        await following.Informer.Synced;

        int lists = following.Informer.Requests.Lists;
        forwarder.Cut();
        await DeleteAsync(maps, 0, 10);
        await CreateAsync(maps, 30, 10);
        await maps.MergePatchAsync(new ObjectKey(space, "map-25"), Cluster.ValuePatch("changed"), null, default);
        await server.CompactAsync();
        await server.RestartAsync();
        forwarder.Heal();

        await Eventually.TrueAsync(() => following.Informer.Requests.Lists > lists, "the version is gone: it lists again");
        string[] there = [.. (await maps.ListAsync(new ListOptions { Namespace = space }, default)).Items
            .Select(i => $"{i.Key.Name} {i.ResourceVersion}").Order(StringComparer.Ordinal)];
        await Eventually.TrueAsync(
            () => following.Informer.List()
                .Select(i => $"{i.Key.Name} {i.ResourceVersion}").Order(StringComparer.Ordinal).SequenceEqual(there),
            "the copy is what the server has");

        following.Changes.Count(t => t[0] == '+').ShouldBe(40);
        following.Changes.Count(t => t[0] == '-').ShouldBe(10);
        following.Changes.GroupBy(t => t).ShouldAllBe(g => g.Key[0] == '~' || g.Count() == 1);
    }

    [Fact]
    public async Task An_informer_survives_a_stopped_frozen_and_restarted_server()
    {
        KubeApiServer server = own.Server;
        space = await own.NewNamespaceAsync();
        using k8s.Kubernetes client = Cluster.Connect(server);
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(client);
        await CreateAsync(maps, 0, 3);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = space });
        await following.Informer.Synced;

        await server.StopAsync();
        ApiException refused = await Should.ThrowAsync<ApiException>(() => maps.GetAsync(new ObjectKey(space, "map-0"), default));
        refused.Kind.ShouldBe(ApiErrorKind.Unreachable);
        await Eventually.TrueAsync(() => following.Informer.SilentFor > TimeSpan.FromSeconds(2), "the silence is measured");
        following.Informer.List().Count.ShouldBe(3, "what was known stays known");
        await server.StartAgainAsync();
        await CreateAsync(maps, 3, 1);
        await Eventually.TrueAsync(() => following.Changes.Contains("+map-3"), "followed on after the restart");

        await server.FreezeAsync();
        int watches = following.Informer.Requests.Watches;
        await Eventually.TrueAsync(() => following.Informer.Requests.Watches > watches, "a frozen server is noticed");
        await server.ThawAsync();
        await CreateAsync(maps, 4, 1);
        await Eventually.TrueAsync(() => following.Changes.Contains("+map-4"), "followed on after the thaw");
        following.Changes.Count(t => t[0] == '-').ShouldBe(0);
        following.Changes.GroupBy(t => t).ShouldAllBe(g => g.Count() == 1);
    }

    private Task CreateAsync(ResourceClient<V1ConfigMap> maps, int from, int count) =>
        Parallel.ForAsync(from, from + count, async (i, token) => await RetryAsync(
            () => maps.CreateAsync(space, Cluster.ConfigMap($"map-{i}"), token), done: ApiErrorKind.AlreadyExists));

    private Task DeleteAsync(ResourceClient<V1ConfigMap> maps, int from, int count) =>
        Parallel.ForAsync(from, from + count, async (i, token) => await RetryAsync(
            () => maps.DeleteAsync(new ObjectKey(space, $"map-{i}"), null, token), done: ApiErrorKind.NotFound));

    /// <summary>
    /// Retries a write on a connection that the restart broke. If the first attempt was applied, the retry fails with <paramref
    /// name="done"/>.
    /// </summary>
    private static Task RetryAsync(Func<Task> write, ApiErrorKind done) => Eventually.TrueAsync(
        async () =>
        {
            try
            {
                await write();
                return true;
            }
            catch (ApiException e) when (e.IsTransient || e.Kind == done || e.Kind == ApiErrorKind.Forbidden)
            {
                return e.Kind == done;
            }
        },
        "the write gets through");
}
