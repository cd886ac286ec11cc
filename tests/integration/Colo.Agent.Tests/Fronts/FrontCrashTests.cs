using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Tests.Fronts;

/// <summary>A bug in a front fails its requests with a reason. It neither leaves them waiting nor ends the process.</summary>
public sealed class FrontCrashTests : IDisposable
{
    private const long SizeBytes = 1 << 20;

    private readonly TempDirectory directory = new(onTmpfs: true);

    public void Dispose() => directory.Dispose();

    [Fact]
    public async Task A_loop_that_crashes_fails_the_waiting_requests()
    {
        await using VolumeFront front = Start(new BrokenClock(), () => throw new IOException("refused"));

        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);

        front.Obstacle.ShouldNotBeNull().ShouldContain("planted");
    }

    [Fact]
    public async Task A_crash_in_the_completion_of_a_request_fails_the_front()
    {
        BrokenLink link = new();
        await using VolumeFront front = Start(TimeProvider.System, () => link);
        await Eventually.TrueAsync(() => front.Obstacle is null, "the front is connected");
        Task<BlockStatus> flush = front.FlushAsync().BoundedAsync();

        link.Answer.SetResult(BlockStatus.Ok);

        await Should.ThrowAsync<InvalidOperationException>(flush);
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        front.Obstacle.ShouldNotBeNull().ShouldContain("planted");
    }

    [Fact]
    public async Task A_request_that_throws_in_a_local_primary_fails_alone()
    {
        Disk disk = new() { Gate = (call, _) => call == "flush" ? throw new InvalidOperationException("planted") : Task.CompletedTask };
        LocalLink link = new(disk, new("a", "life", "", MayMissWrites: false), new(), new());
        await using VolumeFront front = Start(TimeProvider.System, () => link);

        await Should.ThrowAsync<InvalidOperationException>(front.FlushAsync().BoundedAsync());

        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
    }

    private VolumeFront Start(TimeProvider time, Func<PrimaryLink> connect)
    {
        VolumeRecordFile record = new(directory.Path, "v");
        record.TryCreate(new("v", 1, "a", "b", SecondaryState.InSync, revision: 1, consumers: [new("x", 1, ConsumerAccess.Exclusive)]))
            .Done.ShouldBeTrue();
        return VolumeFront.Start(
            new("test", "v", "v", SizeBytes, ConsumerAccess.Exclusive, 1),
            new(record, _ => Task.FromResult(false)),
            new("x", (_, _) => Task.FromResult(connect()), new(), time, NullLogger.Instance));
    }

    private sealed class Disk() : MemoryDisk(SizeBytes), IClientDevice
    {
        public void End()
        {
        }
    }

    private sealed class BrokenClock : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            throw new InvalidOperationException("planted");
    }

    private sealed class BrokenLink() : PrimaryLink(new("a", "life", "", MayMissWrites: false), SizeBytes)
    {
        public TaskCompletionSource<BlockStatus> Answer { get; } = new();

        public override ValueTask<BlockStatus> SendAsync(in FrontRequest request) => new(Answer.Task);

        public override bool Finish(in FrontRequest request, BlockStatus status, long startTimestamp) =>
            throw new InvalidOperationException("planted");

        protected override void Abort() => Answer.TrySetResult(BlockStatus.Shutdown);
    }
}
