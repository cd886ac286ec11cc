using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

/// <summary>A former primary that may be the only copy with some acknowledged writes.</summary>
public sealed class ServedAloneTests
{
    private const int Extent = ActivityLog.MinExtentBytes;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task What_a_primary_acknowledged_while_degraded_is_rolled_back_only_if_the_failover_was_forced(bool forced)
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.KillAsync(pair.A);
        if (!forced)
        {
            // An old copy of the record is restored, from before the secondary was lost.
            VolumeRecord stale = pair.Arbiter.Record;
            await pair.Arbiter.TryUpdateAsync(stale, stale with { SecondaryState = SecondaryState.InSync }, CancellationToken.None);
        }

        await pair.PromoteAsync(pair.B, forced: forced);
        await pair.OpenSecondaryAsync(pair.A);
        if (forced)
        {
            await pair.SyncAsync(pair.B, pair.A);
            pair.B.Primary.RolledBackBytes.ShouldBe(Extent, "its process was killed while this extent was hot");
            pair.ShouldBeEqual();
            return;
        }

        ReplicationException refused =
            await Should.ThrowAsync<ReplicationException>(() => pair.AttachAsync(pair.B, pair.A, AttachMode.Auto));
        refused.Fault.ShouldBe(ReplicationFault.Unrelated);
        refused.Message.ShouldStartWith("a is refused: it served alone");
        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
        pair.B.Primary.ServeState.ShouldBe(ServeState.Degraded);
        await pair.SyncAsync(pair.B, pair.A, AttachMode.Full);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_degraded_discard_lengthens_the_resync_only_if_it_covers_data()
    {
        const long Length = 8 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.A.Disk.ReportsHoles = true;
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        long? before = pair.A.Primary.BytesOutOfSync;

        (await pair.A.Primary.DiscardAsync(new(Length, Length))).ShouldBeOk();
        pair.A.Primary.BytesOutOfSync.ShouldBe(before);

        (await pair.A.Primary.DiscardAsync(new(0, Length))).ShouldBeOk();
        pair.A.Primary.BytesOutOfSync.ShouldBe(Length);
        pair.A.Disk.Content.ShouldHold(0, 4096, 0);
    }

    [Fact]
    public async Task Writes_that_a_resync_had_copied_are_reported_too_if_a_forced_failover_discards_them()
    {
        const long Written = 44 << 20;
        const long Held = 40 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        for (long offset = 0; offset < Written; offset += 1 << 20)
        {
            await pair.A.Primary.WriteAsync(offset, 1 << 20, 0x41);
        }

        await pair.KillAsync(pair.B);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B);
        await pair.AttachAsync(
            pair.A,
            pair.B,
            AttachMode.Auto,
            link =>
                link.Gate = (op, offset) => op == "write" && offset >= Held ? Task.Delay(Timeout.InfiniteTimeSpan) : Task.CompletedTask);
        await Eventually.TrueAsync(() => pair.A.Primary.BytesOutOfSync < Written, "what was copied is not marked any more");
        await pair.CloseAsync(pair.A);

        await pair.PromoteAsync(pair.B, RecoveryPoint.LastCheckpoint, forced: true);
        pair.B.Disk.Content.ShouldHold(0, 4096, 0);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(pair.B, pair.A);
        pair.B.Primary.RolledBackBytes.ShouldBeGreaterThanOrEqualTo(Written);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task Discarded_writes_are_reported_after_their_map_was_used_for_a_third_node()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        LineagePair.Node third = new("c");
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        for (long offset = 0; offset < 44 << 20; offset += 1 << 20)
        {
            await pair.A.Primary.WriteAsync(offset, 1 << 20, 0x41);
        }

        await NameAsync(pair, third);
        await pair.OpenSecondaryAsync(third);
        await pair.SyncAsync(pair.A, third);
        await pair.CloseAsync(pair.A);
        await NameAsync(pair, pair.B);
        await pair.PromoteAsync(pair.B, forced: true);

        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(pair.B, pair.A);

        pair.B.Primary.RolledBackBytes.ShouldBeGreaterThanOrEqualTo(44 << 20);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_loss_that_the_user_accepted_stays_accepted_after_the_next_failover_to_a_third_node()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        LineagePair.Node third = new("c");
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.KillAsync(pair.A);
        await pair.PromoteAsync(pair.B, forced: true);
        await NameAsync(pair, third);
        await pair.OpenSecondaryAsync(third);
        await pair.SyncAsync(pair.B, third);
        await pair.KillAsync(pair.B);
        await pair.PromoteAsync(third);

        await NameAsync(pair, pair.A);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(third, pair.A);

        pair.A.Disk.Content.ShouldHold(0, 4096, 0);
    }

    [Fact]
    public async Task A_resync_drops_the_older_content_again_if_a_checked_failover_does_not_follow()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.TimeOfSecondaries = time);
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x41);
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x42);
        await pair.KillAsync(pair.B);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B);
        pair.B.Epochs.Hidden.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        await pair.B.Secondary.CheckBuffersAsync();
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto);
        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        await pair.DegradedAsync(pair.A);
        pair.B.Secondary.HoldsOlder.ShouldBeTrue();

        time.Advance(TimeSpan.FromMinutes(1));

        await pair.SyncAsync(pair.A, pair.B);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_promoted_copy_that_never_served_does_not_count_as_one_that_served_degraded()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.KillAsync(pair.A);
        await SwapAsync();
        await pair.B.Secondary.StopAsync(new(2), failover: true, RecoveryPoint.LatestWrite);
        await pair.OpenPrimaryAsync(pair.B);
        pair.B.Primary.ServeState.ShouldBe(ServeState.Waiting);
        await pair.KillAsync(pair.B);
        await SwapAsync();
        await pair.OpenPrimaryAsync(pair.A);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B);
        await pair.SyncAsync(pair.A, pair.B);
        pair.ShouldBeEqual();

        // The former primary's copy stays InSync, because the new one has not acknowledged a write.
        async Task SwapAsync()
        {
            VolumeRecord now = pair.Arbiter.Record;
            await pair.Arbiter.TryUpdateAsync(
                now, now with { Term = now.Term + 1, Primary = now.Secondary, Secondary = now.Primary }, CancellationToken.None);
        }
    }

    private static async Task NameAsync(LineagePair pair, LineagePair.Node secondary) => await pair.Arbiter.TryUpdateAsync(
        pair.Arbiter.Record, pair.Arbiter.Record with { Secondary = secondary.Name }, CancellationToken.None);
}
