using Colo.Contracts;
using Colo.Blocks;
using Colo.Control;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>The new primary dies after the record names it and before it serves, with real agents and a real NBD client.</summary>
public sealed class TakeoverTests
{
    [Fact, Trait("Run", "rare")]
    public async Task If_the_target_of_a_switchover_dies_before_its_promotion_the_former_primary_serves_again_with_every_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        (string former, string target) = (volume.Record.Primary, volume.Record.Secondary);
        volume.KillWhenRecordedAsPrimary(target);

        volume.Intent = VolumeIntent.None with { SwitchOverTo = target };
        await volume.UntilAsync(r => volume.Record.Term == 3 && IsReady(r), "the former primary serves again by itself");

        volume.Record.Primary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
        await Guest.WriteAsync(volume.GuestUri(), 0x66);
        await volume[target].StartAsync();
        await volume.UntilProtectedAsync();
        await volume[former].KillAsync();
        await volume.UntilAsync(r => volume.Record.Primary == target && IsReady(r), "the other copy takes over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x66);
    }

    [Fact, Trait("Run", "rare")]
    public async Task If_the_successor_of_a_dead_primary_dies_before_its_promotion_the_dead_one_serves_again_when_it_returns()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        (string former, string target) = (volume.Record.Primary, volume.Record.Secondary);
        volume.KillWhenRecordedAsPrimary(target);

        await volume[former].KillAsync();
        await volume.UntilAsync(_ => volume.Record.Primary == target, "the record names the successor");
        await volume[former].StartAsync();
        await volume.UntilAsync(r => volume.Record.Term == 3 && IsReady(r), "the former primary serves again by itself");

        volume.Record.Primary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_candidate_that_cannot_serve_leaves_the_record_and_the_primary_as_they_are()
    {
        // A periodic probe would report the pool first, and the planner would never call the candidate.
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--probe-interval", "10m"]);
        await volume.UntilProtectedAsync();
        (string primary, string target) = (volume.Record.Primary, volume.Record.Secondary);
        volume[target].ForbidPool();

        await volume.UntilAsync(
            _ =>
            {
                // Another refusal may come first: the reconciler may not have heard yet that the copy is complete.
                volume.Intent = VolumeIntent.None with { SwitchOverTo = target };
                return volume.Settled.Any(s => s.Message.Contains("cannot be written", StringComparison.Ordinal));
            },
            "the candidate refuses");
        volume.Intent = VolumeIntent.None;

        volume.Record.Term.ShouldBe(1);
        await Guest.WriteAsync(volume.GuestUri(), 0x11);
        volume.Record.Primary.ShouldBe(primary);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Checkpoints_continue_while_the_target_refuses_a_switchover()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--probe-interval", "10m"]);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Checkpoint = new() { Interval = Duration.FromSeconds(1) } } };
        await volume.UntilProtectedAsync();
        string target = volume.Record.Secondary;
        volume[target].ForbidPool();

        await volume.UntilAsync(
            outcome =>
            {
                volume.Intent = VolumeIntent.None with { SwitchOverTo = target };
                return outcome is { Plan.State: VolumeState.SwitchingOver, Worked: false }
                    && outcome.Events.Any(e => e is ("Checkpoint", _, _));
            },
            "a checkpoint follows a refusal");

        volume.Record.Term.ShouldBe(1);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_candidate_that_cannot_write_its_state_refuses_and_the_dead_primary_serves_when_it_returns()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        (string primary, string target) = (volume.Record.Primary, volume.Record.Secondary);

        volume[target].ForbidState(VolumeFixture.Uid);
        await volume[primary].KillAsync();
        await volume.UntilAsync(
            r => r.Status.Message.Contains("replica.state: cannot be written", StringComparison.Ordinal),
            "the status says why the candidate refuses");
        volume.Record.Primary.ShouldBe(primary);
        await volume[primary].StartAsync();
        await volume.UntilAsync(IsReady, "the primary serves again");

        volume.Record.Primary.ShouldBe(primary);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_primary_whose_agent_answers_without_the_replica_is_followed_by_the_other_copy()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        (string primary, string target) = (volume.Record.Primary, volume.Record.Secondary);

        await volume[primary].KillAsync();
        volume[primary].LosePool();
        await volume[primary].StartAsync();
        await volume.UntilAsync(r => volume.Record.Primary == target && IsReady(r), "the other copy serves");

        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task If_the_target_of_a_manual_failover_loses_power_before_its_promotion_no_unflushed_write_is_lost()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Failover = new() { Policy = FailoverMode.Manual } } };
        await volume.UntilProtectedAsync();
        (string former, string target) = (volume.Record.Primary, volume.Record.Secondary);
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(volume.GuestUri());
        byte[] pattern = [.. Enumerable.Repeat<byte>(0x5a, 1 << 20)];
        (await guest.WriteAsync(0, new byte[pattern.Length])).ShouldBe(BlockStatus.Ok);
        volume.RecordChanged = async _ =>
        {
            // The former primary is not fenced yet, and the target was flushed before the record changed.
            volume.RecordChanged = null;
            (await guest.WriteAsync(0, pattern)).ShouldBe(BlockStatus.Ok);
            await volume.LosePowerAsync(target);
        };

        volume.Intent = VolumeIntent.None with { Failover = new FailoverRequest(1, RecoveryPoint.LatestWrite) };
        await volume.UntilAsync(_ => volume.Intent.Failover is null, "the request is answered");

        volume.Record.Primary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_former_primary_that_may_be_a_snapshot_waits_for_the_candidate_that_died_before_its_promotion()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true, arguments: ["--takeover-timeout", "5m"]);
        await volume.UntilProtectedAsync();
        (string former, string target) = (volume.Record.Primary, volume.Record.Secondary);
        volume.KillWhenRecordedAsPrimary(target);
        await volume[former].KillAsync();
        await volume.UntilAsync(_ => volume.Record.Primary == target, "the record names the successor");

        // The guest has not written, so the activity log is empty, as in a snapshot from an idle time.
        await volume.LosePowerAsync(former);
        await volume.UntilAsync(
            r => volume.Record.Term > 2 || r.Status.Message.Contains("may lack acknowledged writes", StringComparison.Ordinal),
            "the former primary is checked");
        await volume[target].StartAsync();
        await volume.UntilProtectedAsync();

        (volume.Record.Primary, volume.Record.Term).ShouldBe((target, 2));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_candidate_that_died_in_a_flush_since_its_last_report_fails_its_check()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        VolumeObservation before = (await volume.UntilProtectedAsync()).Seen;
        AgentUnderTest candidate = volume[volume.Record.Secondary];
        await volume[volume.Record.Primary].KillAsync();
        await candidate.KillInFlushAsync(VolumeFixture.Uid);
        await candidate.StartAsync();
        await volume.RestartControlPlaneAsync();

        ActionOutcome check = await volume.Executor()
            .DoAsync(new VolumeAction.CheckCandidate(candidate.Node, 2, RecoveryPoint.LatestWrite), before, CancellationToken.None);

        check.Message.ShouldContain("may lack writes");
        check.Done.ShouldBeFalse();
    }

    private static bool IsReady(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });
}
