using Colo.Contracts;
using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>The answer to a forward arrives late, because the primary was frozen or the network stalled.</summary>
public sealed class LateAnswerTests
{
    private static readonly TimeSpan Slept = TimeSpan.FromSeconds(5);
    private static readonly byte[] Data = [.. Enumerable.Repeat((byte)0x22, 4096)];

    [Fact]
    public async Task A_late_answer_is_not_acknowledged_after_a_failover()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource answer = new();
        Task<BlockStatus> write = await SleepWithAWriteAsync(pair, answer);
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        await pair.Secondary.StopAsync(new Term(pair.Arbiter.Record.Term), failover: true, RecoveryPoint.LatestWrite);

        answer.SetResult();

        (await write).ShouldBe(BlockStatus.Shutdown);
        pair.Primary.ServeState.ShouldBe(ServeState.Fenced);
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x22);
    }

    [Fact]
    public async Task A_late_answer_is_not_acknowledged_after_a_failover_even_if_the_arbiter_is_unreachable()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource answer = new();
        Task<BlockStatus> write = await SleepWithAWriteAsync(pair, answer);
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        await pair.Secondary.StopAsync(new Term(pair.Arbiter.Record.Term), failover: true, RecoveryPoint.LatestWrite);
        pair.Arbiter.IsSilent = true;

        answer.SetResult();

        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Suspended, "suspended");
        write.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => write.IsCompleted, "the arbiter has answered");
        (await write).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task The_secondary_can_confirm_the_term_without_the_arbiter()
    {
        await using Pair pair = await RunningAsync();
        pair.Arbiter.IsSilent = true;
        TaskCompletionSource answer = new();
        Task<BlockStatus> write = await SleepWithAWriteAsync(pair, answer);

        answer.SetResult();

        (await write).ShouldBe(BlockStatus.Ok);
        pair.Link.Log.ShouldContain("read");
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task The_arbiter_can_confirm_the_term_if_the_link_is_slow()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource answer = new();
        Task<BlockStatus> write = await SleepWithAWriteAsync(pair, answer);
        TaskCompletionSource slow = new();
        pair.Link.ReturnGate = (op, _) => op == "read" ? slow.Task : Task.CompletedTask;

        answer.SetResult();

        (await write).ShouldBe(BlockStatus.Ok);
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
        slow.SetResult();
    }

    [Fact]
    public async Task A_secondary_that_does_not_answer_the_probe_is_detached()
    {
        await using Pair pair = await RunningAsync();
        pair.Arbiter.IsSilent = true;
        TaskCompletionSource answer = new();
        Task<BlockStatus> write = await SleepWithAWriteAsync(pair, answer);
        pair.Link.ReturnGate = (op, _) => op == "read" ? Task.Delay(Timeout.Infinite) : Task.CompletedTask;

        answer.SetResult();

        await pair.PassTimeUntil(() => pair.Primary.ServeState == ServeState.Suspended, "suspended");
        write.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => write.IsCompleted, "the arbiter has answered");
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_block_that_fails_the_probe_is_overwritten_by_the_resync()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);
        TaskCompletionSource reached = new(TaskCreationOptions.RunContinuationsAsynchronously), answer = new();
        pair.B.Disk.Content[0] = 1;
        pair.B.Disk.Fault = (op, offset) => op == "read" && offset == 0 ? BlockStatus.IoError : BlockStatus.Ok;
        pair.Link.ReturnGate = (op, _) => op == "write" && reached.TrySetResult() ? answer.Task : Task.CompletedTask;
        Task<BlockStatus> write = pair.A.Primary.WriteAsync(LineagePair.LengthBytes / 2, Data).AsTask();
        await reached.Task;
        time.Advance(Slept);
        answer.SetResult();
        (await write).ShouldBe(BlockStatus.Ok);
        await pair.DegradedAsync(pair.A);

        await pair.SyncAsync(pair.A, pair.B);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_timely_answer_needs_no_probe()
    {
        await using Pair pair = await RunningAsync();
        int asked = pair.Link.Log.Count(op => op == "read");

        (await pair.Primary.WriteAsync(0, Data)).ShouldBe(BlockStatus.Ok);

        pair.Link.Log.Count(op => op == "read").ShouldBe(asked);
    }

    /// <summary>The secondary applies the write. Its answer is delayed until <paramref name="answer"/> completes.</summary>
    private static async Task<Task<BlockStatus>> SleepWithAWriteAsync(Pair pair, TaskCompletionSource answer)
    {
        TaskCompletionSource sent = new();
        pair.Link.ReturnGate = (op, _) =>
        {
            if (op != "write")
            {
                return Task.CompletedTask;
            }

            sent.TrySetResult();
            return answer.Task;
        };
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        await sent.Task;
        pair.Time.Advance(Slept);
        write.IsCompleted.ShouldBeFalse();
        return write;
    }
}
