using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>The rules of a secondary VM that need no record. The agent's tests and the simulator have the others.</summary>
public sealed class FollowerTests
{
    private const int Block = 4096;
    private const int MiB = 1 << 20;

    private static readonly Func<Task<string?>> InSync = () => Task.FromResult<string?>(null);

    [Fact]
    public async Task The_view_is_the_last_trigger_plus_the_VMs_own_writes()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        await pair.Primary.WriteAsync(0, 2 * Block, 0x11);
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        IClientDevice view = follower.OpenView();

        await pair.Primary.WriteAsync(0, Block, 0x22);
        await view.WriteAsync(Block, Block, 0x33);
        await view.ShouldHoldAsync(0, Block, 0x11);
        await view.ShouldHoldAsync(Block, Block, 0x33);

        (await follower.TriggerAsync()).ShouldBeTrue();
        await view.ShouldHoldAsync(0, Block, 0x22);
        await view.ShouldHoldAsync(Block, Block, 0x11);
    }

    [Fact]
    public async Task A_checkpoint_of_the_primary_is_refused_with_the_reason_and_changes_nothing()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        IClientDevice view = (await pair.Secondary.FollowAsync(2, InSync)).OpenView();
        await view.WriteAsync(0, Block, 0x33);

        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.CheckpointAsync(One)))
            .Message.ShouldContain("a secondary VM follows");

        await view.ShouldHoldAsync(0, Block, 0x33);
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task No_other_client_can_write_into_the_view_of_a_follower()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        pair.Secondary.IsVmDiskReadOnly = false;
        await pair.Secondary.FollowAsync(2, InSync);

        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, Block, 0x44, BlockStatus.Shutdown);
    }

    [Fact]
    public async Task A_volume_that_takes_checkpoints_refuses_a_follower()
    {
        await using Pair pair = await RunningAsync();

        (await RefusalAsync(pair.Secondary, 2)).ShouldContain("takes checkpoints");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_secondary_that_is_not_started_or_not_complete_refuses_a_follower(bool isStarted)
    {
        await using Pair pair = await OpenAsync();
        pair.Secondary.KeepsCheckpoint = false;
        await (isStarted ? pair.Secondary.StartAsync(One, filling: true) : ValueTask.CompletedTask);

        (await RefusalAsync(pair.Secondary, 2)).ShouldContain("not a running, complete secondary");
    }

    [Fact]
    public async Task Only_a_higher_token_replaces_a_follower()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower former = await pair.Secondary.FollowAsync(2, InSync);
        await former.OpenView().WriteAsync(0, Block, 0x33);
        (await RefusalAsync(pair.Secondary, 1)).ShouldContain("token 2 follows");
        (await RefusalAsync(pair.Secondary, 2)).ShouldContain("token 2 follows");

        Follower next = await pair.Secondary.FollowAsync(3, InSync);

        await ShouldHaveEndedAsync(former, "token 3 follows");
        await next.OpenView().ShouldHoldAsync(0, Block, 0x01);
        (await next.TriggerAsync()).ShouldBeTrue();
    }

    [Theory]
    [InlineData("leaves", "it has left")]
    [InlineData("primary connects", "connected again")]
    [InlineData("resync", "started again")]
    [InlineData("pod", "a pod uses")]
    [InlineData("newer guest", "token 3 uses the volume")]
    [InlineData("promotion", "stopped without it")]
    public async Task Following_ends_for_good(string cause, string reason)
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        SecondaryReplica secondary = pair.Secondary;
        Follower follower = await secondary.FollowAsync(2, InSync);

        await (cause switch
        {
            "leaves" => Task.Run(() => follower.Leave("it has left")),
            "primary connects" => Task.Run(secondary.PrimaryConnected),
            "resync" => secondary.StartAsync(One, filling: true).AsTask(),
            "pod" => secondary.AddGuestsAsync(new() { RevokedBelow = 7 }).AsTask(),
            "newer guest" => secondary.AddGuestsAsync(new(null, null, Token: 3)).AsTask(),
            _ => secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LatestWrite).AsTask(),
        });

        await ShouldHaveEndedAsync(follower, reason);
    }

    [Fact]
    public async Task A_token_that_a_guest_has_used_cannot_follow()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        await pair.Secondary.AddGuestsAsync(new(null, null, Token: 2));

        (await RefusalAsync(pair.Secondary, 2)).ShouldContain("outdated");
    }

    [Fact]
    public async Task Closing_the_secondary_ends_a_promotion_that_has_begun()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        follower.TakeOver();
        follower.TryBeginPromotion().ShouldBeTrue();

        await pair.Secondary.DisposeAsync();

        await ShouldHaveEndedAsync(follower, "closed");
    }

    [Fact]
    public async Task A_trigger_fails_and_ends_the_follower_if_the_copy_may_lack_writes()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, () => Task.FromResult<string?>("it is stale"));

        (await follower.TriggerAsync()).ShouldBeFalse();

        await ShouldHaveEndedAsync(follower, "it is stale");
    }

    [Fact]
    public async Task A_trigger_that_cannot_swap_the_buffers_ends_the_follower()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        pair.Epochs.FailsToCommit = true;

        (await follower.TriggerAsync()).ShouldBeFalse();

        await ShouldHaveEndedAsync(follower, "a trigger failed");
    }

    [Fact]
    public async Task A_full_buffer_ends_the_follower_and_keeps_the_secondary_in_sync()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);

        await pair.Primary.WriteAsync(0, 2 * MiB, 0x22);

        await ShouldHaveEndedAsync(follower, "buffer is full");
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task After_the_end_the_secondary_frees_its_buffers_and_copies_nothing()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        await pair.Primary.WriteAsync(0, Block, 0x22);
        pair.Secondary.BufferedBytes.ShouldBePositive();

        follower.Leave("it has left");

        await Eventually.TrueAsync(() => !pair.Secondary.HoldsCheckpoint, "the checkpoint is dropped");
        await pair.Primary.WriteAsync(Block, Block, 0x22);
        pair.Secondary.BufferedBytes.ShouldBe(0);
        await pair.Primary.CheckpointAsync(One);
    }

    [Fact]
    public async Task The_end_keeps_a_checkpoint_that_a_failover_is_about_to_serve()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        await pair.Secondary.CheckBuffersAsync();

        follower.Leave("it has left");
        await pair.Secondary.FreeBuffersAsync();

        pair.Secondary.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldBeNull();
    }

    [Fact]
    public async Task After_a_takeover_no_trigger_lost_connection_or_full_buffer_changes_the_view()
    {
        await using Pair pair = await WithoutCheckpointsAsync();
        Follower follower = await pair.Secondary.FollowAsync(2, InSync);
        await follower.OpenView().WriteAsync(0, Block, 0x33);
        follower.TakeOver();

        (await follower.TriggerAsync()).ShouldBeFalse();
        follower.Leave("its trigger was removed");
        await pair.Secondary.OpenTarget(One).WriteAsync(0, 2 * MiB, 0x22, BlockStatus.NoSpace);
        (await RefusalAsync(pair.Secondary, 3)).ShouldContain("token 2 follows");

        follower.TryBeginPromotion().ShouldBeTrue();
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(0, Block, 0x33);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(Block, Block, 0x01);
    }

    /// <summary>The buffer is smaller than the disk. The disk is filled, because zeroes need no space in the buffer.</summary>
    private static async Task<Pair> WithoutCheckpointsAsync()
    {
        Pair pair = await RunningAsync(lengthBytes: 4 * MiB, fill: 0x01, buffer: new(MiB, BufferFullPolicy.Checkpoint));
        (pair.Secondary.KeepsCheckpoint, pair.Secondary.IsVmDiskReadOnly) = (false, true);

        // No VM can follow before the primary's announcement or first write.
        await pair.Primary.WriteAsync(0, Block, 0x01);
        await pair.Primary.CheckpointAsync(One);
        return pair;
    }

    private static async Task<string> RefusalAsync(SecondaryReplica secondary, long token) =>
        (await Should.ThrowAsync<ReplicationException>(() => secondary.FollowAsync(token, InSync))).Message;

    private static async Task ShouldHaveEndedAsync(Follower follower, string reason)
    {
        follower.TakeOver();
        follower.State.ShouldBe(FollowerState.Ended);
        (await follower.Outcome).ShouldNotBeNull().ShouldContain(reason);
        (await follower.TriggerAsync()).ShouldBeFalse();
        await follower.OpenView().WriteAsync(0, Block, 0x55, BlockStatus.Shutdown);
    }
}
