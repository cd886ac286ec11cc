using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>A guest's connection ends while its requests wait for the record, and the next guest uses the disk.</summary>
public sealed class EndedConnectionTests
{
    private static readonly byte[] Old = [.. Enumerable.Repeat((byte)0x11, 4096)];
    private static readonly byte[] New = [.. Enumerable.Repeat((byte)0x22, 4096)];

    [Fact]
    public async Task A_request_that_has_not_begun_when_its_connection_ends_never_begins()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Arbiter.IsSilent = true;
        pair.LoseLink();
        await Eventually.TrueAsync(() => pair.A.Primary.ServeState == ServeState.Suspended, "suspended");
        IClientDevice former = pair.A.Primary.OpenClient();
        IClientDevice next = pair.A.Primary.OpenClient();
        Task<BlockStatus>[] waiting =
        [
            former.WriteAsync(0, Old).AsTask(),
            former.WriteZeroesAsync(new(4096, 8192)).AsTask(),
            former.DiscardAsync(new(0, 4096)).AsTask(),
            former.FlushAsync().AsTask(),
        ];
        Task<BlockStatus> ofTheNext = next.WriteAsync(4096, New).AsTask();
        waiting.ShouldAllBe(request => !request.IsCompleted);

        former.End();
        (await Task.WhenAll(waiting)).ShouldAllBe(status => status == BlockStatus.Shutdown);
        ofTheNext.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        (await ofTheNext).ShouldBe(BlockStatus.Ok);
        pair.A.Disk.Writes.ShouldBe(1);
    }

    [Fact]
    public async Task A_write_that_had_begun_when_its_connection_ended_is_made_equal_by_the_next_resync()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Arbiter.IsSilent = true;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        IClientDevice former = pair.A.Primary.OpenClient();
        Task<BlockStatus> begun = former.WriteAsync(0, Old.AsMemory(0, 512)).AsTask();
        await Eventually.TrueAsync(() => pair.A.Primary.ServeState == ServeState.Suspended, "suspended");
        begun.IsCompleted.ShouldBeFalse();

        // It does not wait for the record any longer, and is not acknowledged.
        former.End();
        (await begun).ShouldBe(BlockStatus.Shutdown);
        pair.A.Disk.Content.ShouldHold(0, 512, 0x11);
        pair.Arbiter.IsSilent = false;
        await pair.DegradedAsync(pair.A);
        (await pair.SyncAsync(pair.A, pair.B)).ShouldBe(4096);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_write_that_fails_on_the_secondary_after_its_connection_has_ended_is_not_held()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Arbiter.IsSilent = true;
        TaskCompletionSource slow = new();
        pair.A.Disk.Gate = (op, offset) => op == "write" && offset == 0 ? slow.Task : Task.CompletedTask;
        IClientDevice former = pair.A.Primary.OpenClient();
        Task<BlockStatus> begun = former.WriteAsync(0, Old).AsTask();
        Task<BlockStatus> behindIt = former.WriteAsync(0, New).AsTask();
        pair.LoseLink();
        await Eventually.TrueAsync(() => pair.A.Primary.ServeState == ServeState.Suspended, "suspended");
        former.End();

        // The disk is still writing, so the request must not complete yet.
        begun.IsCompleted.ShouldBeFalse();
        slow.SetResult();
        (await begun).ShouldBe(BlockStatus.Shutdown);
        (await behindIt).ShouldBe(BlockStatus.Shutdown);
        pair.A.Disk.Content.ShouldHold(0, 4096, 0x11);
    }

    [Fact]
    public async Task The_end_of_one_connection_does_not_disturb_the_others()
    {
        await using Pair pair = await Pair.RunningAsync();
        pair.Arbiter.IsSilent = true;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        IClientDevice one = pair.Primary.OpenClient();
        IClientDevice other = pair.Primary.OpenClient();
        Task<BlockStatus> held = other.WriteAsync(0, New).AsTask();
        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Suspended, "suspended");
        Task<BlockStatus> waiting = other.WriteAsync(4096, New).AsTask();
        one.End();
        held.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => held.IsCompleted && waiting.IsCompleted, "both are answered");
        (await held).ShouldBe(BlockStatus.Ok);
        (await waiting).ShouldBe(BlockStatus.Ok);
    }
}
