using Colo.Contracts;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s.Models;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Kubernetes.Tests;

/// <summary>The forwarder's kernel keeps each TCP connection alive, like a proxy in front of an API server that hangs.</summary>
public sealed class ApiTransportTests(KubeApiServerFixture kube) : IAsyncLifetime
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    private readonly FakeTimeProvider time = new();
    private readonly Forwarder proxy = new(kube.Server.Address);
    private readonly k8s.Kubernetes direct = Cluster.Connect(kube.Server);
    private k8s.Kubernetes client = null!;
    private ResourceClient<V1ConfigMap> maps = null!;
    private Resource<V1ConfigMap> map = null!;

    public async ValueTask InitializeAsync()
    {
        client = Cluster.Connect(kube.Server, proxy.Address, new ApiTransport(time));
        maps = new(client, Cluster.ConfigMapType) { RequestTimeout = Eventually.Bound };
        map = await maps.CreateAsync(await kube.NewNamespaceAsync(), Cluster.ConfigMap("map"), default);
    }

    public ValueTask DisposeAsync()
    {
        client.Dispose();
        direct.Dispose();
        return proxy.DisposeAsync();
    }

    [Fact]
    public async Task A_read_leaves_a_server_that_hangs_and_later_requests_follow_it()
    {
        proxy.Strand();

        Task<Resource<V1ConfigMap>> read = maps.GetAsync(map.Key, default);
        time.Advance(Second);

        (await read).Uid.ShouldBe(map.Uid);

        // On a busy machine, a connection can time out and be opened again.
        int opened = proxy.Connections;
        opened.ShouldBeGreaterThan(1);
        (await maps.ListAsync(new() { Namespace = map.Key.Namespace }, default)).Items.ShouldContain(item => item.Uid == map.Uid);
        proxy.Connections.ShouldBe(opened);
    }

    [Fact]
    public async Task A_watch_moves_to_the_new_connection_although_its_server_answers_pings()
    {
        await using Following<V1ConfigMap> following = new(client, Cluster.ConfigMapType, new() { Namespace = map.Key.Namespace });
        await following.Informer.Synced;
        await maps.CreateAsync(map.Key.Namespace, Cluster.ConfigMap("before"), default);
        await Eventually.TrueAsync(() => following.Changes.Contains("+before"), "the watch works");

        proxy.Silence();
        Task read = maps.GetAsync(map.Key, default);
        await PassSecondsUntilAsync(() => proxy.Connections > 1);
        proxy.Heal();
        await read;
        await maps.GetAsync(map.Key, default);

        await Eventually.TrueAsync(() => following.Informer.Requests.Watches > 1, "the watch is opened again");
        await maps.CreateAsync(map.Key.Namespace, Cluster.ConfigMap("after"), default);
        await Eventually.TrueAsync(() => following.Changes.Contains("+after"), "it delivers changes");
        following.Informer.Requests.Lists.ShouldBe(1);
    }

    [Fact]
    public async Task An_overloaded_server_gets_few_second_attempts()
    {
        const int Reads = 80;
        int attempts = 0;
        TaskCompletionSource answer = new();
        await using ApiProxy overloaded = new(direct)
        {
            Interfere = _ => new(200, """{"metadata":{"name":"map","uid":"1","resourceVersion":"1"}}"""),
            Delay = () =>
            {
                Interlocked.Increment(ref attempts);
                return answer.Task;
            },
        };
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, overloaded.Address, new ApiTransport(time));
        ResourceClient<V1ConfigMap> slow = new(through, Cluster.ConfigMapType) { RequestTimeout = Eventually.Bound };
        Task reads = Task.WhenAll(Enumerable.Range(0, Reads).Select(_ => slow.GetAsync(map.Key, default)));

        time.Advance(Second);
        await Eventually.TrueAsync(() => attempts >= Reads + 50, "some reads are repeated");
        answer.SetResult();

        await reads;
        attempts.ShouldBeLessThan(Reads + 60);
    }

    [Fact]
    public async Task A_conditional_write_leaves_a_server_that_hangs()
    {
        proxy.Strand();

        Task<Resource<V1ConfigMap>> write = maps.MergePatchAsync(map.Key, ConditionalPatch("2"), null, default);
        time.Advance(Second);

        (await write).Value.Data["value"].ShouldBe("2");
    }

    [Fact]
    public async Task A_write_that_conflicts_with_its_own_first_attempt_is_not_reported_as_rejected()
    {
        proxy.DropAnswers();
        Task write = maps.MergePatchAsync(map.Key, ConditionalPatch("2"), null, default);
        await Eventually.TrueAsync(async () => await ValueAsync() == "2", "the first attempt is applied");

        await PassSecondsUntilAsync(() => write.IsCompleted);

        (await Should.ThrowAsync<ApiException>(write)).Kind.ShouldBe(ApiErrorKind.Unreachable);
    }

    [Fact]
    public async Task A_conflict_of_the_only_attempt_is_reported()
    {
        await maps.MergePatchAsync(map.Key, ConditionalPatch("2"), null, default);

        ApiException refusal = await Should.ThrowAsync<ApiException>(maps.MergePatchAsync(map.Key, ConditionalPatch("3"), null, default));

        refusal.Kind.ShouldBe(ApiErrorKind.Conflict);
    }

    [Theory]
    [InlineData("PATCH")]
    [InlineData("PUT")]
    public async Task A_write_without_a_condition_is_sent_once(string method)
    {
        proxy.Strand();

        Task write = method == "PUT"
            ? maps.ReplaceAsync(map.Key, Cluster.ConfigMap("map", "2"), null, default)
            : maps.MergePatchAsync(map.Key, Cluster.ValuePatch("2"), null, default);
        await proxy.Dropped;
        time.Advance(Second);
        proxy.Break();

        (await Should.ThrowAsync<ApiException>(write)).Kind.ShouldBe(ApiErrorKind.Unreachable);
        (await ValueAsync()).ShouldBe("1");
    }

    [Fact]
    public async Task A_long_stall_opens_few_connections_and_the_request_still_succeeds()
    {
        proxy.Silence();
        Task<Resource<V1ConfigMap>> read = maps.GetAsync(map.Key, default);
        DateTimeOffset end = time.GetUtcNow().AddSeconds(30);
        await PassSecondsUntilAsync(() => time.GetUtcNow() >= end);

        proxy.Heal();

        (await read).Uid.ShouldBe(map.Uid);
        proxy.Connections.ShouldBeInRange(2, 15);
    }

    [Fact]
    public async Task A_server_that_is_always_slow_gets_no_second_attempts()
    {
        // The latency rises in steps. After a jump, a second attempt could win without any latency, and would lower the average.
        foreach (double seconds in (double[])[0.9, 1.2, 2])
        {
            for (int i = 0; i < 15; i++)
            {
                await SlowReadAsync(seconds);
            }
        }

        proxy.Connections.ShouldBe(1);

        async Task SlowReadAsync(double seconds)
        {
            proxy.Silence();
            Task read = maps.GetAsync(map.Key, default);
            time.Advance(seconds * Second);
            proxy.Heal();
            await read;
        }
    }

    private Task PassSecondsUntilAsync(Func<bool> condition) => Eventually.TrueAsync(
        () =>
        {
            time.Advance(Second);
            return condition();
        },
        "enough time has passed");

    private async Task<string> ValueAsync() => (await Cluster.ConfigMaps(direct).GetAsync(map.Key, default)).Value.Data["value"];

    private JsonObject ConditionalPatch(string value)
    {
        JsonObject patch = Cluster.ValuePatch(value);
        patch["metadata"] = new JsonObject { ["resourceVersion"] = map.ResourceVersion };
        return patch;
    }
}
