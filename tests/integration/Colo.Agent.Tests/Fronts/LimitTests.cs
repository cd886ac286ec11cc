using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Agent.Tests.Fronts;

public sealed class LimitTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    private const int BlockBytes = 4096;

    /// <summary>At ten a second, they would take twice as long as the test waits.</summary>
    private const int Requests = 1200;

    [Theory]
    [InlineData("pod", "x", "x")]
    [InlineData("pod", "x", "a")]
    [InlineData("guest", "a", "a")]
    [InlineData("guest", "b", "a")]
    public async Task Requests_wait_for_a_limit_without_a_stall_and_go_on_when_it_is_lifted(string user, string node, string primary)
    {
        string uid = await nodes.CreateAsync(primary, "b");
        await using IBlockDevice disk = user == "pod"
            ? await nodes.OpenGrantedAsync(node, uid)
            : await NbdClient.ConnectAsync($"nbd+unix:///{uid}?socket={nodes.Socket(node, uid)}");
        (await disk.FillAsync(1)).ShouldBe(BlockStatus.Ok);
        byte[] block = [.. Enumerable.Repeat((byte)2, BlockBytes)];
        int done = 0;

        await nodes.LimitAsync(uid, """{"operationsPerSecond": 10}""");
        (await disk.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
        Task writes = Parallel.ForAsync(0, Requests, new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (_, _) =>
        {
            (await disk.WriteAsync(0, block)).ShouldBe(BlockStatus.Ok);
            Interlocked.Increment(ref done);
        });

        // Each of these has waited for longer than a front lets a request be pending.
        await Eventually.TrueAsync(() => done > 24, "the writes proceed");
        (disk as IVolumeFront)?.Obstacle.ShouldBeNull();
        done.ShouldBeLessThan(Requests / 2);
        await nodes.LimitAsync(uid, "null");
        await writes.WaitAsync(Eventually.Bound, TestContext.Current.CancellationToken);

        byte[] read = new byte[BlockBytes];
        (await disk.ReadAsync(0, read).BoundedAsync()).ShouldBe(BlockStatus.Ok);
        read.ShouldBe(block);
    }

    [Theory]
    [InlineData(100, null, BlockBytes, 1000)]
    [InlineData(null, 1 << 20, BlockBytes, 2560)]
    [InlineData(1000, 1 << 20, 1 << 20, 10)]
    [InlineData(10, 1 << 20, BlockBytes, 100)]
    public void The_lower_limit_decides_how_many_requests_start_in_ten_seconds(int? operations, int? bytes, int size, int expected)
    {
        FakeTimeProvider time = new();
        RequestLimiter limiter = new(time);
        IoLimits limits = new() { OperationsPerSecond = operations, BytesPerSecond = bytes is { } rate ? new(rate) : null };
        FrontRequest request = new(NbdOperation.Write, new(0, size)) { Source = new byte[size] };
        int started = 0;

        for (int step = 0; step < 10_000; step++, time.Advance(TimeSpan.FromMilliseconds(1)))
        {
            while (limiter.TryAdmit(limits, request))
            {
                started++;
            }
        }

        started.ShouldBeInRange(expected - 1, expected + 1);
    }

    [Fact]
    public void The_limits_follow_the_fields_of_a_description_that_the_previous_release_reads()
    {
        PrimaryCache cache = new("a", "life", "", MayMissWrites: false) { Losses = new(0, 0) };
        PrimaryCache limited = cache with { Limits = new() { BytesPerSecond = new(1 << 20) } };

        limited.Description.ShouldStartWith(cache.Description + "/");
        PrimaryCache.Parse("a", limited.Description).ShouldBe(limited with { FillRound = 0 });
    }
}
