using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

public sealed class InterruptedSecondaryTests
{
    [Fact]
    public async Task A_half_resynced_disk_that_lost_its_buffers_is_never_promoted()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x41);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Gate = (op, _) =>
            op == "write" ? Task.Delay(Timeout.InfiniteTimeSpan) : Task.CompletedTask);
        pair.LoseLink();
        await pair.KillAsync(pair.B, withMachine: true);
        pair.B.Epochs = new(LineagePair.LengthBytes);

        SecondaryReplica started = await pair.OpenSecondaryAsync(pair.B, filling: false);

        started.PromotionRefusal(RecoveryPoint.LatestWrite).ShouldNotBeNull();
        started.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldNotBeNull();
    }

    [Fact]
    public async Task A_full_buffer_does_not_fail_the_resync_of_a_secondary_that_was_not_reset()
    {
        await using LineagePair pair = new();
        await pair.OpenSecondaryAsync(pair.B, filling: false, new BufferPolicy(1 << 20, BufferFullPolicy.Detach));
        PrimaryReplica primary = await pair.OpenPrimaryAsync(pair.A);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.None);
        await primary.WriteAsync(0, 4 << 20, 0x41);
        await primary.CheckpointAsync(primary.Term);
        pair.LoseLink();
        await primary.WriteAsync(0, 4 << 20, 0x42);

        await pair.SyncAsync(pair.A, pair.B);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_failed_write_does_not_fail_the_next_resync_of_a_secondary_that_was_not_reset()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        pair.B.Disk.Fault = null;

        await pair.SyncAsync(pair.A, pair.B);

        pair.ShouldBeEqual();
    }

    [Theory]
    [InlineData("write", BlockStatus.NoSpace, "is full", new[] { 1, 2, 4, 8, 16, 30, 30 })]
    [InlineData("write", BlockStatus.IoError, "copying", new[] { 0, 1, 2, 4 })]
    [InlineData("flush", BlockStatus.IoError, "flush", new[] { 0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 300 })]
    public async Task The_pause_after_a_resync_that_the_secondarys_disk_fails_doubles_up_to_a_limit(
        string failing, BlockStatus status, string reason, int[] pauses)
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);
        await pair.A.Primary.DetachSecondaryAsync(new(1));
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        pair.B.Disk.Fault = (op, _) => op == failing ? status : BlockStatus.Ok;

        foreach (int seconds in pauses)
        {
            await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto);
            (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
            await pair.DegradedAsync(pair.A);
            if (seconds > 0)
            {
                time.Advance(TimeSpan.FromSeconds(seconds) - TimeSpan.FromMilliseconds(1));
                pair.A.Primary.ReasonToDelayResyncOf("b").ShouldNotBeNull().ShouldContain(reason);
                pair.A.Primary.ReasonToDelayResyncOf("c").ShouldBeNull();
                time.Advance(TimeSpan.FromMilliseconds(1));
            }

            pair.A.Primary.ReasonToDelayResyncOf("b").ShouldBeNull();
        }
    }

    [Fact]
    public async Task Resyncs_that_time_out_are_delayed_too()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);
        await pair.A.Primary.DetachSecondaryAsync(new(1));
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);

        // The pause grows until it outlasts the step of the clock.
        for (int attempt = 0; attempt < 6; attempt++)
        {
            TaskCompletionSource reached = new(TaskCreationOptions.RunContinuationsAsynchronously), givenUp = new();
            pair.B.Disk.Gate = (op, _) => op == "write" && reached.TrySetResult() ? givenUp.Task : Task.CompletedTask;
            await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto);
            await reached.Task;
            await Eventually.TrueAsync(
                () =>
                {
                    time.Advance(TimeSpan.FromSeconds(4));
                    return pair.A.Primary.ServeState != ServeState.Replicating;
                },
                "the write has timed out");
            givenUp.SetResult();
            await pair.DegradedAsync(pair.A);
        }

        pair.A.Primary.ReasonToDelayResyncOf("b").ShouldNotBeNull().ShouldContain("did not answer in time");
    }
}
