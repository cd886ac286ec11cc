using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;

namespace Colo.Replication.Tests;

/// <summary>A partly resynced copy goes back to its older content, and is interrupted between its two records.</summary>
public sealed class UndoneResyncTests
{
    private const int MiB = 1 << 20;

    [Fact]
    public async Task The_disk_counts_as_inconsistent_until_the_commit_is_recorded()
    {
        await using LineagePair pair = await InterruptAsync(isCommitStored: false);

        pair.B.Lineage.Record.Target.IsNone.ShouldBeFalse();
        pair.B.Secondary.PromotionRefusal(RecoveryPoint.LatestWrite).ShouldNotBeNull();
    }

    [Fact]
    public async Task A_recorded_commit_restores_the_content_and_the_lineage_after_a_restart()
    {
        await using LineagePair pair = await InterruptAsync(isCommitStored: true);

        (await pair.B.Secondary.CommitCompletion).ShouldBeTrue();

        pair.B.Disk.Content.Count((byte)0x41).ShouldBe(MiB);
        pair.B.Lineage.Record.Target.IsNone.ShouldBeTrue();
        pair.B.Lineage.DirtyBytes.ShouldBeGreaterThan(0);
    }

    private static async Task<LineagePair> InterruptAsync(bool isCommitStored)
    {
        LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, MiB, 0x41);
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(0, MiB, 0x42);
        pair.B.Disk.Fault = (operation, _) => operation == "flush" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto);
        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        pair.B.Disk.Fault = null;
        pair.B.Disk.Content[0].ShouldBe((byte)0x42);

        pair.B.Epochs.CommitResult = _ => (isCommitStored, Fails: true);
        await Should.ThrowAsync<ReplicationException>(
            async () => await pair.B.Secondary.StopAsync(pair.B.Secondary.Term, failover: true, RecoveryPoint.LastCheckpoint));
        await pair.KillAsync(pair.B);
        await pair.OpenSecondaryAsync(pair.B, starts: false);
        return pair;
    }
}
