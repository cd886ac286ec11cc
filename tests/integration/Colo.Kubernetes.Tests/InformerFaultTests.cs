using System.Diagnostics;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s.Models;

namespace Colo.Kubernetes.Tests;

public sealed class InformerFaultTests(KubeApiServerFixture kube) : IDisposable
{
    private static readonly InformerOptions Impatient = new()
    {
        IdleTimeout = TimeSpan.FromSeconds(2),
        RequestTimeout = TimeSpan.FromSeconds(5),
        MaxBackoff = TimeSpan.FromSeconds(1),
    };

    private readonly k8s.Kubernetes direct = Cluster.Connect(kube.Server);

    public void Dispose() => direct.Dispose();

    [Theory]
    [InlineData("in the stream")]
    [InlineData("as the status")]
    public async Task A_version_that_is_gone_leads_to_a_list_that_finds_what_was_missed(string form)
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(direct);
        await CreateAsync(maps, ns, "stays", "goes", "returns");
        await using ApiProxy proxy = new(direct) { Interfere = url => IsWatch(url) ? ProxyAnswer.Empty : null };
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, proxy.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await following.Informer.Synced;
        Resource<V1ConfigMap> former = following.Informer.Get(new ObjectKey(ns, "returns"))!;

        // The watches are blocked, so the informer misses these changes. Then its version expires once.
        await maps.DeleteAsync(new ObjectKey(ns, "goes"), null, default);
        await maps.DeleteAsync(former.Key, null, default);
        await CreateAsync(maps, ns, "returns", "comes");
        int answered = 0;
        proxy.Interfere = url => IsWatch(url) && Interlocked.Increment(ref answered) == 1
            ? form == "in the stream" ? ProxyAnswer.GoneInStream : ProxyAnswer.Gone
            : null;

        // The deletions follow the list's objects.
        await Eventually.TrueAsync(() => following.Changes.Contains("-goes"), "the list after the expiry is delivered");
        await Eventually.TrueAsync(() => following.Changes.Contains("+comes"), "its new object is delivered");
        following.Names.ShouldBe(["comes", "returns", "stays"]);
        Changes(following, "goes").ShouldBe(["+goes", "-goes"]);
        Changes(following, "returns")
            .ShouldBe(["+returns", "-returns", "+returns"], "another object of that name is no change of the former");
        Changes(following, "stays").ShouldBe(["+stays"]);
        following.Informer.Get(former.Key)!.Uid.ShouldNotBe(former.Uid);
        following.Informer.Requests.Lists.ShouldBe(2);

        await CreateAsync(maps, ns, "later");
        await Eventually.TrueAsync(() => following.Changes.Contains("+later"), "the watch after that list works");
    }

    [Fact]
    public async Task A_paged_list_whose_version_expires_in_the_middle_is_read_again()
    {
        string ns = await kube.NewNamespaceAsync();
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "a", "b", "c", "d", "e");
        await using ApiProxy proxy = new(direct)
        {
            Interfere = url => url.Contains("continue=", StringComparison.Ordinal) ? ProxyAnswer.Gone : null,
        };
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, proxy.Address);
        await using Following<V1ConfigMap> following =
            new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns, PageSize = 2 });
        await following.Informer.Synced;
        following.Changes.ShouldBe(["+a", "+b", "+c", "+d", "+e"], ignoreOrder: true);
    }

    [Fact]
    public async Task An_idle_watch_is_reopened_and_misses_nothing()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(direct);
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, forwarder.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await following.Informer.Synced;
        await CreateAsync(maps, ns, "goes");
        await Eventually.TrueAsync(() => following.Changes.Contains("+goes"), "the watch works");

        forwarder.Silence();
        await maps.DeleteAsync(new ObjectKey(ns, "goes"), null, default);
        await CreateAsync(maps, ns, "comes");
        int before = following.Informer.Requests.Watches;
        await Eventually.TrueAsync(() => following.Informer.Requests.Watches > before, "the idle watch is reopened");
        following.Changes.ShouldBe(["+goes"]);
        forwarder.Heal();
        await Eventually.TrueAsync(() => following.Changes.Contains("+comes"), "what happened meanwhile arrives");
        following.Changes.ShouldBe(["+goes", "-goes", "+comes"]);
    }

    [Fact]
    public async Task A_watch_that_the_server_ended_resumes_without_a_list()
    {
        string ns = await kube.NewNamespaceAsync();
        await using ApiProxy proxy = new(direct) { Interfere = url => IsWatch(url) ? ProxyAnswer.Empty : null };
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, proxy.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        await Eventually.TrueAsync(() => following.Informer.Requests.Watches >= 2, "a watch has ended");

        await CreateAsync(Cluster.ConfigMaps(direct), ns, "one");
        proxy.Interfere = _ => null;

        await Eventually.TrueAsync(() => following.Changes.Contains("+one"), "the next watch delivers it");
        following.Informer.Requests.Lists.ShouldBe(1);
    }

    [Fact]
    public async Task A_server_that_was_unreachable_is_listed_again_because_it_may_have_been_restored()
    {
        // A restored server sends nothing to a watch from a version that it has not reached.
        string ns = await kube.NewNamespaceAsync();
        await using ApiProxy proxy = new(direct) { Interfere = url => IsWatch(url) ? ProxyAnswer.Empty : null };
        await using Forwarder forwarder = new(proxy.Address);
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, new UriBuilder(proxy.Address) { Port = forwarder.Address.Port }.Uri);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await following.Informer.Synced;

        forwarder.Cut();
        (int lists, int watches) = following.Informer.Requests;
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "restored");
        await Eventually.TrueAsync(
            () => following.Informer.Requests is var now && now.Lists + now.Watches > lists + watches + 1, "a request has failed");
        forwarder.Heal();

        await Eventually.TrueAsync(() => following.Changes.Contains("+restored"), "a list finds it");
    }

    [Fact]
    public async Task A_broken_watch_resumes_without_a_list()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, forwarder.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        await following.Informer.Synced;
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "before");
        await Eventually.TrueAsync(() => following.Changes.Contains("+before"), "the watch works");

        forwarder.Break();
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "after");

        await Eventually.TrueAsync(() => following.Changes.Contains("+after"), "the next watch delivers it");
        following.Informer.Requests.ShouldBe((1, 2));
    }

    [Fact]
    public async Task A_broken_watch_leads_to_a_list_if_the_server_has_an_older_version()
    {
        string ns = await kube.NewNamespaceAsync();
        ProxyAnswer restored = new(200, """{"metadata":{"resourceVersion":"1"},"items":[]}""");
        await using ApiProxy proxy = new(direct) { Interfere = url => url.EndsWith("limit=1", StringComparison.Ordinal) ? restored : null };
        await using Forwarder forwarder = new(proxy.Address);
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, new UriBuilder(proxy.Address) { Port = forwarder.Address.Port }.Uri);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new InformerOptions { Namespace = ns });
        await following.Informer.Synced;
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "before");
        await Eventually.TrueAsync(() => following.Changes.Contains("+before"), "the watch works");

        forwarder.Break();

        await Eventually.TrueAsync(() => following.Informer.Requests.Lists == 2, "it lists again");
    }

    [Fact]
    public async Task Watches_that_are_accepted_but_stay_empty_lead_to_a_list()
    {
        string ns = await kube.NewNamespaceAsync();
        await using ApiProxy proxy = new(direct) { Interfere = url => IsWatch(url) ? ProxyAnswer.Empty : null };
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, proxy.Address);
        await using Following<V1ConfigMap> following =
            new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns, WatchTimeout = TimeSpan.FromSeconds(1) });
        await following.Informer.Synced;

        await CreateAsync(Cluster.ConfigMaps(direct), ns, "one");

        await Eventually.TrueAsync(() => following.Changes.Contains("+one"), "a list finds it");
    }

    [Fact]
    public async Task A_half_open_connection_is_replaced()
    {
        string ns = await kube.NewNamespaceAsync();
        ResourceClient<V1ConfigMap> maps = Cluster.ConfigMaps(direct);
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, forwarder.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await following.Informer.Synced;
        forwarder.Strand();
        await CreateAsync(maps, ns, "one");

        // HTTP/2 sends every request over the existing connection. Without pings, TCP would retry for minutes.
        await Eventually.TrueAsync(() => following.Changes.Contains("+one"), "the informer finds a new connection");
    }

    [Fact]
    public async Task A_watch_that_ends_at_once_is_not_retried_in_a_tight_loop()
    {
        string ns = await kube.NewNamespaceAsync();
        int asked = 0;
        await using ApiProxy proxy = new(direct)
        {
            Interfere = url => IsWatch(url) && Interlocked.Increment(ref asked) > 0 ? ProxyAnswer.Empty : null,
        };
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, proxy.Address);
        long start = Stopwatch.GetTimestamp();
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await Eventually.TrueAsync(() => asked >= 6, "it keeps asking");

        // The delays are 200, 400 and 800 ms, then one second each. Jitter can at most halve them.
        Stopwatch.GetElapsedTime(start).ShouldBeGreaterThan(TimeSpan.FromSeconds(1.5));
    }

    [Fact]
    public async Task A_server_that_is_away_at_the_start_is_waited_for()
    {
        string ns = await kube.NewNamespaceAsync();
        await CreateAsync(Cluster.ConfigMaps(direct), ns, "one");
        await using Forwarder forwarder = new(kube.Server.Address);
        forwarder.Cut();
        using k8s.Kubernetes client = Cluster.Connect(kube.Server, forwarder.Address);
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, Impatient with { Namespace = ns });
        await Eventually.TrueAsync(() => following.Informer.Requests.Lists >= 2, "it keeps trying");
        following.Informer.Synced.IsCompleted.ShouldBeFalse();
        following.Informer.SilentFor.ShouldBeNull();
        forwarder.Heal();
        await following.Informer.Synced;
        following.Names.ShouldBe(["one"]);
    }

    private static bool IsWatch(string url) => url.Contains("watch=true", StringComparison.Ordinal);

    private static IEnumerable<string> Changes(Following<V1ConfigMap> following, string name) =>
        following.Changes.Where(t => t[1..] == name);

    private static async Task CreateAsync(ResourceClient<V1ConfigMap> maps, string ns, params string[] names)
    {
        foreach (string name in names)
        {
            await maps.CreateAsync(ns, Cluster.ConfigMap(name), default);
        }
    }
}
