using System.Collections.Concurrent;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>An extent that leaves the log must be durable on both sides, or marked in the dirty map.</summary>
public sealed class ActivityLogTests
{
    private const long LengthBytes = 8L << 30;
    private const long Tebibyte = 1L << 40;

    [Theory]
    [InlineData(32L << 30)]
    [InlineData(Tebibyte)]
    [InlineData((15 * Tebibyte) + 4096)]
    public async Task Random_writes_rarely_wait_for_the_log_whatever_the_size(long lengthBytes)
    {
        Load load = new(lengthBytes);
        Random random = new(1);
        long Anywhere(int _) => random.NextInt64(lengthBytes / 4096) * 4096;

        (await load.MissesOfAsync(5000, Anywhere)).ShouldBeLessThan(400);
        (await load.MissesOfAsync(45_000, Anywhere)).ShouldBeLessThan(10);
        int later = 0;
        for (int pass = 0; pass < 6; pass++)
        {
            await load.Log.CoolAsync(load);
            later += await load.MissesOfAsync(50_000, Anywhere);
        }

        later.ShouldBeLessThan(6 * 150);
        await load.Log.CoolAsync(load);
        await load.Log.CoolAsync(load);
        load.Store.Activity.ShouldBeEmpty();
    }

    [Theory]
    [InlineData(32L << 30)]
    [InlineData(Tebibyte)]
    public async Task A_sequential_writer_waits_once_per_gibibyte(long lengthBytes) =>
        (await new Load(lengthBytes).MissesOfAsync(10 << 10, mebibyte => (long)mebibyte << 20)).ShouldBeLessThan(20);

    [Fact]
    public async Task Writes_to_a_few_places_keep_only_their_extents_hot_also_after_a_burst()
    {
        Load load = new(Tebibyte);
        Random random = new(1);
        await load.MissesOfAsync(1000, _ => random.NextInt64(Tebibyte - 4096));

        for (int pass = 0; pass < 4; pass++)
        {
            await load.MissesOfAsync(20, place => place * (50L << 30));
            await load.Log.CoolAsync(load);
        }

        ActivityLog.RangesOf(load.Store.Activity, Tebibyte).Sum(range => range.Length).ShouldBe(20 * (64 << 20));
    }

    [Fact]
    public async Task A_write_does_not_wait_for_the_flush_of_a_clearing_and_keeps_its_extent_in_the_log()
    {
        await using Bench bench = await Bench.StartAsync();
        await bench.WriteAsync(0);
        await bench.WriteAsync(40);
        await bench.CoolAsync();
        TaskCompletionSource<BlockStatus> slow = new();
        bench.Local.FlushAnswer = slow.Task;
        Task cooled = bench.CoolAsync();

        await bench.WriteAsync(40);
        await bench.WriteAsync(80);

        bench.Store.Activity.ShouldBe([0, 40, 80]);
        slow.SetResult(BlockStatus.Ok);
        await cooled;
        bench.Store.Activity.ShouldBe([40, 80]);
    }

    [Fact]
    public async Task An_extent_with_a_write_in_flight_does_not_leave_the_log()
    {
        await using Bench bench = await Bench.StartAsync();
        await bench.WriteAsync(40);
        TaskCompletionSource<BlockStatus> slow = new();
        bench.Remote.Answer = slow.Task;
        Task inFlight = bench.WriteAsync(0);
        await Eventually.TrueAsync(() => bench.Remote.Unflushed.Contains(0), "the write is on its way");

        await bench.CoolAsync();
        await bench.CoolAsync();

        bench.Store.Activity.ShouldBe([0]);
        slow.SetResult(BlockStatus.Ok);
        await inFlight;
    }

    [Fact]
    public async Task While_degraded_an_extent_leaves_the_log_only_after_its_marks_are_durable()
    {
        await using Bench bench = await Bench.StartAsync();
        await bench.Primary.DetachSecondaryAsync(One);
        await bench.WriteAsync(40);

        await bench.CoolAsync();
        await bench.CoolAsync();

        ReplicaLineage after = await ReplicaLineage.OpenAsync(bench.Store.AfterPowerLoss(), LengthBytes, "another life");
        after.Report().Dirty.ShouldNotBeNull().SetRanges().ShouldBe([new(40L * ActivityLog.MinExtentBytes, 4096)]);
    }

    [Fact]
    public async Task An_idle_volume_ends_with_an_empty_log()
    {
        await using Bench bench = await Bench.StartAsync();
        await bench.Primary.WriteAsync(0, new byte[4096]);
        await bench.Primary.WriteAsync(40L * ActivityLog.MinExtentBytes, new byte[4096]);
        bench.Store.Activity.ShouldBe([0, 40]);
        await Eventually.TrueAsync(
            () =>
            {
                bench.Time.Advance(TimeSpan.FromSeconds(5));
                return bench.Store.Activity.Count == 0;
            },
            "the log is empty");
        bench.Local.Unflushed.ShouldBeEmpty();
        bench.Remote.Unflushed.ShouldBeEmpty();
    }

    [Fact]
    public async Task An_extent_is_copied_again_if_the_secondary_is_lost_while_the_extent_leaves_the_log()
    {
        await using Bench bench = await Bench.StartAsync();
        await bench.Primary.WriteAsync(40L * ActivityLog.MinExtentBytes, new byte[4096]);
        TaskCompletionSource<BlockStatus> slow = new();
        bench.Local.FlushAnswer = slow.Task;
        await Eventually.TrueAsync(
            () =>
            {
                bench.Time.Advance(TimeSpan.FromSeconds(5));
                return bench.Local.Unflushed.Count == 0;
            },
            "the extent leaves the log");
        Task detached = bench.Primary.DetachSecondaryAsync(One).AsTask();
        await Eventually.TrueAsync(() => bench.Primary.ServeState == ServeState.Suspended, "the secondary is detached");
        slow.SetResult(BlockStatus.Ok);
        await Eventually.TrueAsync(
            () =>
            {
                bench.Time.Advance(TimeSpan.FromMilliseconds(10));
                return detached.IsCompleted;
            },
            "the primary degrades");
        (await bench.Store.ReadAsync()).AtRisk.ShouldBe([40]);
    }

    [Fact]
    public async Task Zeroes_over_the_whole_disk_make_every_extent_hot()
    {
        await using Bench bench = await Bench.StartAsync();
        (await bench.Primary.WriteZeroesAsync(new(0, LengthBytes))).ShouldBe(BlockStatus.Ok);
        bench.Store.Activity.Count.ShouldBe((int)(LengthBytes / ActivityLog.MinExtentBytes));
        bench.Local.Zeroed.ShouldBe(LengthBytes);
        bench.Remote.Zeroed.ShouldBe(LengthBytes);
    }

    /// <summary>A log without disks.</summary>
    private sealed class Load(long lengthBytes) : IActivityOwner
    {
        public MemoryLineageStore Store { get; } = new();

        public ActivityLog Log => field ??= new(Store, lengthBytes);

        public async Task<int> MissesOfAsync(int writes, Func<int, long> offsetOf)
        {
            int before = Store.ActivityWrites;
            for (int i = 0; i < writes; i++)
            {
                BlockRange range = new(offsetOf(i), 4096);
                if (!Log.TryTouch(range))
                {
                    await Log.ActivateAsync(range);
                    Store.Activity.ShouldContain((int)(range.Offset / ActivityLog.ExtentBytesOf(lengthBytes)));
                }
            }

            return Store.ActivityWrites - before;
        }

        public ValueTask<IReadOnlyCollection<int>> SettleAsync(IReadOnlyCollection<int> extents) => new(extents);
    }

    private sealed class Bench : IAsyncDisposable
    {
        public FakeTimeProvider Time { get; } = new();

        public MemoryLineageStore Store { get; } = new();

        public VastDisk Local { get; } = new();

        public VastDisk Remote { get; } = new();

        public PrimaryReplica Primary { get; private set; } = null!;

        public ReplicaLineage Lineage { get; private set; } = null!;

        public static async Task<Bench> StartAsync()
        {
            Bench bench = new();
            bench.Lineage = await ReplicaLineage.OpenAsync(bench.Store, LengthBytes, "life");
            bench.Primary = await PrimaryReplica.OpenAsync(
                new PrimaryReplicaOptions { Uid = Uid, Node = PrimaryNode, Term = One, PeerTimeout = TimeSpan.FromHours(1) },
                bench.Local,
                bench.Lineage,
                new MemoryArbiter(new VolumeRecord(Uid.Value, One.Value, PrimaryNode, SecondaryNode, SecondaryState.Stale, 1)),
                new MemoryTermStore(),
                bench.Time);
            await bench.Primary.StartAsync(One, new LoopLink(bench.Remote, SecondaryNode), AttachMode.None);
            return bench;
        }

        public async Task WriteAsync(long extent) =>
            (await Primary.WriteAsync(extent * ActivityLog.MinExtentBytes, new byte[4096])).ShouldBe(BlockStatus.Ok);

        public Task CoolAsync() => Lineage.Activity.CoolAsync(Primary).AsTask();

        public ValueTask DisposeAsync() => Primary.DisposeAsync();
    }

    /// <summary>Records only which extents were written since the last flush.</summary>
    private sealed class VastDisk : IBlockDevice
    {
        private readonly ConcurrentDictionary<int, bool> unflushed = [];

        public ICollection<int> Unflushed => unflushed.Keys;

        public long Zeroed { get; private set; }

        public Task<BlockStatus>? Answer { get; set; }

        public Task<BlockStatus>? FlushAnswer { get; set; }

        public long LengthBytes => ActivityLogTests.LengthBytes;

        public DeviceCapabilities Capabilities { get; } = new(CanZeroFast: true);

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => new(BlockStatus.Ok);

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            unflushed[(int)(offsetBytes / ActivityLog.MinExtentBytes)] = true;
            return Answer is { } answer ? new(answer) : new(BlockStatus.Ok);
        }

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            Zeroed += range.Length;
            return new(BlockStatus.Ok);
        }

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.Ok);

        public ValueTask<BlockStatus> FlushAsync()
        {
            unflushed.Clear();
            return FlushAnswer is { } answer ? new(answer) : new(BlockStatus.Ok);
        }

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
            new(BlockStatus.NotSupported);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
