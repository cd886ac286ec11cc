using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>A restarted primary copies its hot extents from the secondary. That must never replace newer data.</summary>
public sealed class RecopyTests
{
    [Fact]
    public async Task A_primary_does_not_degrade_in_the_middle_of_a_rejoin()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        TaskCompletionSource announced = new();
        Task attach = pair.AttachAsync(
            pair.A, pair.B, AttachMode.Rejoin, link => link.Gate = (op, _) => op == "announce" ? announced.Task : Task.CompletedTask);
        await Eventually.TrueAsync(() => pair.Link.Log.Contains("announce"), "the primary has decided what to copy");

        // The attach timeout takes the same path.
        Task detach = pair.A.Primary.DetachSecondaryAsync(new(1)).AsTask();
        pair.A.Primary.ServeState.ShouldBe(ServeState.Waiting);

        announced.SetResult();
        await Task.WhenAll(attach, detach);
        pair.A.Primary.ServeState.ShouldBe(ServeState.Degraded);
    }

    [Fact]
    public async Task Nothing_is_copied_from_a_secondary_that_lost_a_write()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        pair.B.Disk.Content[..4096].Clear();
        pair.B.Disk.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);
        await pair.DegradedAsync(pair.A);

        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
    }

    [Fact]
    public async Task A_primary_whose_own_flush_fails_keeps_the_secondary_attached()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        pair.A.Disk.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);

        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    private static async Task<LineagePair> RestartedAfterWriteAsync()
    {
        LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.KillAsync(pair.A);
        await pair.OpenPrimaryAsync(pair.A);
        return pair;
    }
}
