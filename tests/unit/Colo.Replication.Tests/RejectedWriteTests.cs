using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

public sealed class RejectedWriteTests
{
    [Theory]
    [InlineData(4, true)]
    [InlineData(11, false)]
    public async Task A_primary_asks_for_a_switchover_while_its_pool_keeps_running_full(int secondsBetween, bool asks)
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);

        for (int round = 0; round < 4; round++)
        {
            time.Advance(TimeSpan.FromSeconds(secondsBetween));
            pair.A.Disk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
            await pair.A.Primary.WriteAsync(0, 64 << 10, 0x41, BlockStatus.NoSpace);
            pair.A.Disk.Fault = null;
            await pair.A.Primary.WriteAsync(0, 64 << 10, 0x41);
        }

        pair.A.Primary.CannotRepair.ShouldBe(asks);
        time.Advance(TimeSpan.FromSeconds(10));
        pair.A.Primary.CannotRepair.ShouldBeFalse();
    }

    [Theory]
    [InlineData(BlockStatus.Ok, 1)]
    [InlineData(BlockStatus.IoError, 5)]
    public async Task After_a_failed_write_the_other_recent_writes_are_copied_back_only_if_a_flush_fails(BlockStatus flush, int pieces)
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => (p.Time, p.PeerTimeout) = (time, TimeSpan.FromHours(1)));
        await pair.A.Primary.WriteAsync(0, ActivityLog.MinExtentBytes, 0x11);
        pair.A.Disk.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.A.Primary.WriteAsync(0, 4096, 0x22, BlockStatus.IoError);
        pair.A.Disk.Fault = (op, _) => op == "flush" ? flush : BlockStatus.Ok;
        int writes = pair.A.Disk.Writes;

        time.Advance(TimeSpan.FromSeconds(1));

        await Eventually.TrueAsync(() => pair.A.Primary.HasAllContent, "the repair ends");
        (pair.A.Disk.Writes - writes).ShouldBe(pieces);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task The_flush_of_a_read_only_disk_does_not_vouch_for_its_recent_writes()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => (p.Time, p.PeerTimeout) = (time, TimeSpan.FromHours(1)));
        await pair.A.Primary.WriteAsync(0, 4096, 0x11);
        pair.A.Disk.Content[..4096].Clear();
        pair.A.Disk.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.A.Primary.WriteAsync(8192, 4096, 0x22, BlockStatus.IoError);

        await Eventually.TrueAsync(
            () =>
            {
                time.Advance(TimeSpan.FromSeconds(1));
                return pair.A.Primary.CannotRepair;
            },
            "the primary asks for a switchover");

        await pair.A.Primary.ShouldHoldAsync(0, 4096, 0x11);
    }

    [Fact]
    public async Task The_page_of_a_failed_partial_write_is_repaired_before_the_other_recent_writes()
    {
        const long Page = (40 << 20) + 8192;
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        TaskCompletionSource<long> firstRepair = new(TaskCreationOptions.RunContinuationsAsynchronously);
        pair.A.Disk.Fault = (op, offset) =>
        {
            if (op == "write" && offset != Page + 512)
            {
                firstRepair.TrySetResult(offset);
            }

            return offset == Page + 512 ? BlockStatus.IoError : BlockStatus.Ok;
        };

        await pair.A.Primary.WriteAsync(Page + 512, 512, 0x42, BlockStatus.IoError);

        (await firstRepair.Task).ShouldBe(Page);
    }
}
