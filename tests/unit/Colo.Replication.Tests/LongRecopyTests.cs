using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

/// <summary>A primary whose guest waits for a long recopy asks for a switchover.</summary>
public sealed class LongRecopyTests
{
    private readonly FakeTimeProvider time = new();
    private readonly TaskCompletionSource compared = new();

    [Theory, InlineData(false, 0), InlineData(true, 0), InlineData(true, 1)]
    public async Task A_recopy_requests_a_switchover_only_if_a_guest_waits_and_completes_without_one(bool losesPower, int reopens)
    {
        await using LineagePair pair = await RecopyingAsync(losesPower, reopens);
        PrimaryReplica primary = pair.A.Primary;
        time.Advance(TimeSpan.FromSeconds(11));
        (primary.RecoversWrites, primary.CannotRepair).ShouldBe((true, false));

        IClientDevice guest = primary.OpenClient();
        Task<BlockStatus> request = (reopens == 0 ? guest.FlushAsync() : guest.WriteAsync(0, new byte[4096])).AsTask();
        await UntilItAsksAsync(primary);

        (primary.FailoverReason, request.IsCompleted).ShouldBe((null, false));
        compared.SetResult();
        (await request, await primary.ResyncCompletion).ShouldBe((BlockStatus.Ok, true));
        (primary.RecoversWrites, primary.CannotRepair).ShouldBe((false, false));
        pair.ShouldBeEqual();
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_successor_that_died_in_a_flush_too_answers_flushes_during_its_resync(bool losesPower)
    {
        await using LineagePair pair = await RecopyingAsync(losesPower, reopens: 0);
        await pair.B.Lineage.NoteInterruptedFlushAsync();
        Task<BlockStatus> flush = pair.A.Primary.OpenClient().FlushAsync().AsTask();
        await UntilItAsksAsync(pair.A.Primary);

        await pair.CloseAsync(pair.A);
        (await flush).ShouldBe(BlockStatus.Shutdown);
        pair.Time = TimeProvider.System;
        PrimaryReplica successor = await pair.PromoteAsync(pair.B);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.AttachAsync(pair.B, pair.A, AttachMode.Auto, link => link.Digests = SlowDigestsOf(pair.A));

        (await successor.OpenClient().FlushAsync(), successor.RecoversWrites).ShouldBe((BlockStatus.Ok, false));
        compared.SetResult();
        (await successor.ResyncCompletion).ShouldBeTrue();
        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
    }

    private async Task UntilItAsksAsync(PrimaryReplica primary) => await Eventually.TrueAsync(
        () =>
        {
            time.Advance(TimeSpan.FromSeconds(1));
            return primary.CannotRepair;
        },
        "the primary asks for a switchover");

    private LoopLink SlowDigestsOf(LineagePair.Node node) => new(new DigestDevice(node.Device), node.Name)
    {
        ReturnGate = (_, _) => compared.Task,
    };

    private async Task<LineagePair> RecopyingAsync(bool losesPower, int reopens)
    {
        LineagePair pair = await LineagePair.RunningAsync(p => (p.Time, p.PeerTimeout, p.Reopens) = (time, TimeSpan.FromHours(1), reopens));
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.A.Lineage.NoteInterruptedFlushAsync();
        await pair.KillAsync(pair.A, withMachine: losesPower);
        pair.A.Disk.Content[..4096].Clear();
        await pair.OpenPrimaryAsync(pair.A);
        LoopLink digests = SlowDigestsOf(pair.B);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin, link => link.Digests = digests);
        await Eventually.TrueAsync(() => digests.Log.Count > 0, "the comparison begins");
        return pair;
    }
}
