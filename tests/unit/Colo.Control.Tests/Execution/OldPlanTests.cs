using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>The control plane pauses between its observation and its actions.</summary>
[Trait("Run", "rare")]
public sealed class OldPlanTests
{
    [Fact]
    public async Task A_secondary_that_got_in_sync_after_the_poll_is_detached_before_it_is_removed()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        VolumeRecord before = volume.Record;
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Replicas = 1 } };
        await volume.UntilAsync(_ => volume.Record.SecondaryState == SecondaryState.Stale, "the secondary is detached");
        volume.AfterPoll = async () =>
        {
            volume.AfterPoll = null;
            await Eventually.TrueAsync(
                async () => await TryAsync(new VolumeAction.StartSecondary(before.Secondary, before.Term))
                    && await TryAsync(new VolumeAction.AttachSecondary(before.Primary, before.Term, before.Secondary)),
                "another leader has attached the secondary");
            await Eventually.TrueAsync(() => volume.Record.SecondaryState == SecondaryState.InSync, "the secondary is in sync");
        };

        VolumeOutcome outcome = await volume.UntilAsync(_ => volume.AfterPoll is null, "the agents are polled");

        outcome.Plan!.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.DetachSecondary>();
        volume.Record.Secondary.ShouldBe(before.Secondary);

        async Task<bool> TryAsync(VolumeAction action) => (await volume.Executor().DoAsync(action, seen, CancellationToken.None)).Done;
    }

    [Fact]
    public async Task An_old_plan_of_a_forced_failover_does_not_change_the_record()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Failover = new() { Policy = FailoverMode.Manual } } };
        await volume.UntilProtectedAsync();
        await volume[volume.Record.Primary].KillAsync();
        await volume.UntilAsync(outcome => outcome.Plan?.State == VolumeState.PrimaryLost, "the primary is lost");
        volume.Intent = new() { Failover = new(1, null, VolumeFixture.Uid, AcceptDataLoss: true) };
        long hour = 3600 * TimeProvider.System.TimestampFrequency;
        volume.BeforeExecute = decision =>
            Task.FromResult(decision with { Seen = decision.Seen with { StartedAt = decision.Seen.StartedAt - hour } });

        await volume.UntilAsync(outcome => outcome.Plan?.State == VolumeState.TakingOver, "the plan has run");

        volume.Record.Term.ShouldBe(1);
        volume.BeforeExecute = null;
        await volume.UntilAsync(_ => volume.Record.Term == 2, "a new plan fails over");
    }

    [Fact]
    public async Task A_candidate_rejects_a_return_to_a_checkpoint_that_has_aged_since_the_plan()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "1s"]);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Mode = VolumeMode.MicroCheckpoint } };
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        VolumeRecord before = volume.Record;
        (string candidate, long term) = (before.Secondary, before.Term + 1);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await Eventually.TrueAsync(
            async () => (await volume[candidate].FindStatusAsync(VolumeFixture.Uid))?.UncheckpointedSeconds > 15, "the write has aged");

        string check = await DoAsync(new VolumeAction.CheckCandidate(candidate, term, RecoveryPoint.LastCheckpoint));
        VolumeRecord next = before.TakenOver(candidate, SecondaryState.Stale, point: RecoveryPoint.LastCheckpoint);
        await DoAsync(new VolumeAction.ReplaceRecord(before, next, "an old plan"));
        string promotion = await DoAsync(new VolumeAction.Promote(candidate, term, RecoveryPoint.LastCheckpoint));

        check.ShouldContain("This call allows 15 s");
        promotion.ShouldContain("This call allows 15 s");
        await DoAsync(new VolumeAction.Promote(candidate, term, RecoveryPoint.LatestWrite));
        await volume.UntilProtectedAsync();
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);

        async Task<string> DoAsync(VolumeAction action) => (await volume.Executor().DoAsync(action, seen, CancellationToken.None)).Message;
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task A_target_that_has_lost_power_is_not_promoted_by_a_resumed_switchover_or_a_late_call(bool isSwitchover)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true, arguments: ["--takeover-timeout", "1s"]);
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        VolumeRecord before = volume.Record;
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(volume.GuestUri());
        (await guest.WriteAsync(0, Enumerable.Repeat<byte>(0x5a, 1 << 20).ToArray())).ShouldBe(BlockStatus.Ok);

        // Without the record, the primary cannot record Stale.
        File.Move(volume.Records.Location, volume.Records.Location + ".away");
        await volume.LosePowerAsync(before.Secondary);
        await Eventually.TrueAsync(() => TryAsync(new VolumeAction.HoldWrites(before.Primary, 1)), "the primary is released");
        File.Move(volume.Records.Location + ".away", volume.Records.Location);
        await Eventually.TrueAsync(
            async () => await TryAsync(new VolumeAction.StartSecondary(before.Secondary, 1, WithoutResync: true))
                && (await DoAsync(new VolumeAction.CheckCandidate(before.Secondary, 2, RecoveryPoint.LatestWrite)))
                    .Message.Contains("has restarted since", StringComparison.Ordinal),
            "the takeover timeout has passed");

        if (isSwitchover)
        {
            volume.Intent = VolumeIntent.None with { SwitchOverTo = before.Secondary };
        }
        else
        {
            await DoAsync(new VolumeAction.ReplaceRecord(before, before.TakenOver(before.Secondary, SecondaryState.InSync), "an old plan"));
            await DoAsync(new VolumeAction.Promote(before.Secondary, 2, RecoveryPoint.LatestWrite));

            // A check of the former primary that gets no answer must not promote the target either.
            volume.BeforeExecute = async decision =>
            {
                if (decision.Plan!.State == VolumeState.TakingOver)
                {
                    volume.BeforeExecute = null;
                    await volume[before.Primary].KillAsync();
                }

                return decision;
            };
            await volume.UntilAsync(_ => volume.BeforeExecute is null, "the check has failed");
            await volume[before.Primary].StartAsync();
        }

        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the volume is protected");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);

        Task<ActionOutcome> DoAsync(VolumeAction action) => volume.Executor().DoAsync(action, seen, CancellationToken.None);
        async Task<bool> TryAsync(VolumeAction action) => (await DoAsync(action)).Done;
    }

    [Fact]
    public async Task A_released_primary_is_reopened_however_long_the_control_plane_has_not_acted()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        await volume.Executor().DoAsync(new VolumeAction.HoldWrites(volume.Record.Primary, 1), seen, CancellationToken.None);
        volume.BeforeExecute = decision => Task.FromResult(decision with { Plan = decision.Plan! with { Actions = [] } });
        await volume.UntilAsync(r => r.Plan!.State == VolumeState.PrimaryUnprepared, "the replica seems to be missing");

        // The length of this pause is the fault.
        await Task.Delay(Failover.MissingReplicaTimeout + TimeSpan.FromSeconds(1));
        volume.BeforeExecute = null;

        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the volume is protected");
        volume.Record.Term.ShouldBe(1);
    }
}
