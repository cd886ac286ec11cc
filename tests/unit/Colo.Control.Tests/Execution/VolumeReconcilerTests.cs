using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>Reconciles against real agents, which are seen through a watcher as in a cluster.</summary>
public sealed class VolumeReconcilerTests
{
    [Fact]
    public async Task A_volume_is_placed_filled_and_protected_and_then_left_alone()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();

        VolumeOutcome result = await volume.UntilProtectedAsync();

        volume.Record.SecondaryState.ShouldBe(Contracts.SecondaryState.InSync);
        volume.Holders.ShouldBe(["node-a", "node-b"], ignoreOrder: true, "each node is held responsible before it is asked for anything");
        result.Status.Conditions.Single(c => c.Type == ConditionType.Protected).Status.ShouldBe("True");
        await volume.UntilAsync(r => r.RequeueAfter > TimeSpan.FromSeconds(5), "nothing to do until the next checkpoint is due");
    }

    [Fact]
    public async Task A_killed_primary_is_replaced_and_no_acknowledged_write_is_lost()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string former = volume.Record.Primary;

        await volume[former].KillAsync();
        await volume.UntilAsync(r => r.Seen.Record!.Term == 2 && r.Status.Endpoint?.Uri is not null && Ready(r), "the other node serves");

        volume.Record.Primary.ShouldNotBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
        await volume[former].StartAsync();
        await volume.UntilProtectedAsync();
        volume.Record.Secondary.ShouldBe(former);
    }

    [Fact]
    public async Task A_primary_that_fails_during_a_call_is_replaced_without_waiting_for_the_call()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        // The detach flushes the disk, which reveals the fault. Then it waits for a takeover.
        File.Delete(volume[volume.Record.Primary].DiskPath(VolumeFixture.Uid));
        volume.Intent = volume.Intent with { Resync = volume.Record.Secondary };
        await volume.UntilAsync(r => r.Seen.Record!.Term == 2 && r.Status.Endpoint?.Uri is not null && Ready(r), "the other node serves");

        volume.Events.ShouldNotContain(e => e.Message.Contains("being reopened to recover", StringComparison.Ordinal));
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_frozen_primary_is_replaced_and_does_no_harm_when_it_thaws()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        string former = volume.Record.Primary;

        await volume[former].SignalAsync("STOP");
        await volume.UntilAsync(r => r.Seen.Record!.Term == 2 && Ready(r), "the other node serves");
        await Guest.WriteAsync(volume.GuestUri(), 0x33);
        await volume[former].SignalAsync("CONT");
        await volume.UntilProtectedAsync();

        volume.Record.Secondary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x33);
    }

    [Fact]
    public async Task A_reconciler_that_knows_nothing_of_the_past_finishes_what_another_began()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        while ((await volume.ReconcileAsync()).Status.Phase != VolumePhase.Protected)
        {
            // Simulate a new process for each reconcile.
            volume.RestartReconciler();
            await Task.Delay(20);
        }

        string target = volume.Record.Secondary;
        await Eventually.TrueAsync(
            async () =>
            {
                // On a busy machine a briefly lost link may cause a refusal, so retry the request.
                volume.Intent = volume.Intent with { SwitchOverTo = target };
                await volume.ReconcileAsync();
                volume.RestartReconciler();
                return volume.Settled.Any(s => s.Verb == RequestVerb.Switchover && s.Done);
            },
            "switched over");

        volume.Record.Term.ShouldBe(2);
    }

    [Fact]
    public async Task A_cordoned_node_hands_its_primary_over_without_loss_and_keeps_the_other_copy()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x21);
        string former = volume.Record.Primary;

        volume.Cordoned.Add(former);
        await volume.UntilAsync(
            r => r.Seen.Record!.Primary != former && r.Status.Phase == VolumePhase.Protected, "moved, and protected again");

        volume.Record.Secondary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x21);
    }

    [Fact]
    public async Task An_excluded_node_loses_its_copy_to_a_third_one_and_is_cleared_afterwards()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x42);
        (string primary, string former) = (volume.Record.Primary, volume.Record.Secondary);

        volume.Excluded.Add(former);
        await volume.UntilAsync(
            r => r.Status.Phase == VolumePhase.Protected && volume.Record.Secondary != former && !volume.Holders.Contains(former),
            "a third node holds the second copy and the former one is cleared");

        volume.Record.Primary.ShouldBe(primary);
        (await volume[former].FindStatusAsync(VolumeFixture.Uid)).ShouldBeNull();
        await volume[primary].KillAsync();
        await volume.UntilAsync(r => r.Seen.Record!.Primary != primary && Ready(r), "the new copy takes over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x42);
    }

    [Fact]
    public async Task A_copy_is_filled_again_on_request()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x17);
        string secondary = volume.Record.Secondary;
        await using (FileStream disk = File.OpenWrite(Path.Combine(volume[secondary].PoolDirectory, VolumeFixture.Uid, "disk.raw")))
        {
            disk.Write(new byte[64 << 10]); // simulate disk corruption
        }

        volume.Intent = VolumeIntent.None with { Resync = secondary };
        await volume.UntilAsync(
            r => volume.Settled.Any(s => s.Verb == RequestVerb.Resync) && r.Status.Phase == VolumePhase.Protected, "rebuilt");

        volume.Settled.Single(s => s.Verb == RequestVerb.Resync).Done.ShouldBeTrue();
        await volume[volume.Record.Primary].KillAsync();
        await volume.UntilAsync(r => r.Seen.Record!.Term == 2 && Ready(r), "the new copy takes over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x17);
    }

    [Fact]
    public async Task A_slow_resync_becomes_fast_when_its_limit_is_lifted()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x4c, lengthMebibytes: 12);

        // At one byte per second, only the data sent before the first pause arrives.
        LimitTo(1);
        await volume.UntilAsync(r => r.Seen.StatusOf(volume.Record.Primary)?.ResyncMaxBytesPerSecond == 1, "the limit is in force");
        volume.Intent = VolumeIntent.None with { Resync = volume.Record.Secondary };
        await volume.UntilAsync(r => r.Plan!.State == VolumeState.Syncing && r.Status.Resync is { Percent: > 0 and < 100 }, "a slow copy");

        LimitTo(0);
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the copy is complete");

        volume.Record.Term.ShouldBe(1);
        await Guest.ExpectAsync(volume.GuestUri(), 0x4c, lengthMebibytes: 12);

        void LimitTo(long bytesPerSecond) =>
            volume.Volume =
                volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec { MaxBytesPerSecond = bytesPerSecond } } };
    }

    [Fact]
    public async Task An_impossible_size_is_reported_and_the_volume_stays_protected_also_through_a_new_copy()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();

        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Size = new(VolumeRules.MaxSizeBytes) } };
        volume.Intent = VolumeIntent.None with { Resync = volume.Record.Secondary };
        VolumeOutcome result = await volume.UntilAsync(
            r => volume.Intent.Resync is null && r.Status.Phase == VolumePhase.Protected, "rebuilt");

        result.Status.Conditions.Single(c => c.Type == ConditionType.SpecApplied).Reason.ShouldBe(UnappliedSpec.CannotGrow);
    }

    [Fact]
    public async Task A_deletion_clears_each_node_and_continues_without_one_that_is_dead_for_the_grace_period()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(deadNodeGrace: TimeSpan.FromSeconds(5));
        await volume.UntilProtectedAsync();
        string dead = volume.Record.Secondary;
        string alive = volume.Record.Primary;

        await volume[dead].KillAsync();
        volume.Intent = VolumeIntent.None with { Delete = true };
        VolumeOutcome waiting = await volume.UntilAsync(_ => !volume.Holders.Contains(alive), "the living node is cleared");
        waiting.IsDeleted.ShouldBeFalse();
        VolumeOutcome over = await volume.UntilAsync(r => r.IsDeleted, "the deletion goes on");

        over.Plan!.Deletion!.GivenUp.ShouldBe([dead]);
        volume.Records.Read().ShouldBeNull();
        volume.Holders.ShouldBe([dead]);
    }

    private static bool Ready(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });
}
