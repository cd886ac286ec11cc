using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>A volume that kept no checkpoints is changed to mode Colo, in which a failover gives the last one.</summary>
public sealed class CheckpointTests
{
    [Fact]
    public async Task A_volume_changed_to_mode_Colo_is_protected_again_only_when_a_failover_can_give_its_checkpoint()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string primary = volume.Record.Primary;

        ChangeToColo(volume);
        (await volume.ReconcileAsync()).Status.Phase.ShouldBe(VolumePhase.Degraded);
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the first checkpoint does not wait for the interval");

        await volume[primary].KillAsync();
        await volume.UntilAsync(r => volume.Record.Primary != primary && IsReady(r), "the other copy serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task If_the_primary_dies_before_the_first_checkpoint_a_user_can_choose_the_latest_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string primary = volume.Record.Primary;

        await volume[primary].KillAsync();
        ChangeToColo(volume);
        await volume.UntilAsync(
            r => r.Plan!.State == VolumeState.PrimaryLost
                && r.Status.Message.Contains("--recovery-point LatestWrite", StringComparison.Ordinal),
            "the status says what a person can do");
        volume.Record.Primary.ShouldBe(primary);

        volume.Intent = VolumeIntent.None with { Failover = new FailoverRequest(volume.Record.Term, RecoveryPoint.LatestWrite) };
        await volume.UntilAsync(r => volume.Record.Primary != primary && IsReady(r), "the other copy serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_control_plane_that_has_paused_does_not_roll_back_a_primary_that_has_recovered_meanwhile()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        ChangeToColo(volume);
        await volume.UntilProtectedAsync();
        (AgentUnderTest primary, string uri) = (volume[volume.Record.Primary], volume.GuestUri());
        volume.BeforeExecute = async decision =>
        {
            if (decision.Plan!.State != VolumeState.TakingOver)
            {
                return decision;
            }

            await primary.SignalAsync("CONT");
            await Guest.WriteAsync(uri, 0x5a);
            long minuteAgo = decision.Seen.StartedAt - (60 * TimeProvider.System.TimestampFrequency);
            return decision with { Seen = decision.Seen with { StartedAt = minuteAgo } };
        };

        await primary.SignalAsync("STOP");
        await volume.UntilAsync(r => r.Plan!.State == VolumeState.TakingOver, "the old plan has run");

        volume.Record.Term.ShouldBe(1);
        await Guest.ExpectAsync(uri, 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_failover_to_the_last_checkpoint_keeps_that_point_if_its_request_is_gone_before_the_promotion()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Checkpoint = new() { Interval = Duration.FromSeconds(0) } } };
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        AgentUnderTest candidate = volume[volume.Record.Secondary];
        volume.RecordChanged = _ => candidate.KillAsync();
        volume.Intent = new() { Failover = new FailoverRequest(1, RecoveryPoint.LastCheckpoint) };
        await volume.UntilAsync(_ => volume.Record.Term == 2, "the record names the candidate");

        (volume.Intent, volume.RecordChanged) = (VolumeIntent.None, null);
        await candidate.StartAsync();

        await volume.UntilAsync(IsReady, "the candidate serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0);
    }

    [Fact]
    public async Task A_volume_without_checkpoints_has_no_checkpoint_age()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();

        // The initial resync ends with a checkpoint. Its age would grow forever.
        VolumeOutcome outcome = await volume.UntilProtectedAsync();

        outcome.Status.Checkpoint.ShouldNotBeNull().LastTime.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_requested_checkpoint_and_its_number_survive_a_growth_a_restart_and_a_crash_of_the_primary()
    {
        // A reopened primary waits this long for its secondary. After that, a resync would replace the checkpoint.
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--peer-timeout", "5m"]);
        ChangeToColo(volume);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        volume.Intent = new() { Checkpoint = true };
        await volume.UntilAsync(r => !volume.Intent.Checkpoint && r.Status.Checkpoint?.Sequence == 2, "the checkpoint is taken");
        await Guest.WriteAsync(volume.GuestUri(), 0xbb);
        AgentUnderTest primary = volume[volume.Record.Primary];

        ByteQuantity larger = new(32 << 20);
        volume.Volume = volume.Volume with
        {
            Spec = volume.Volume.Spec with { Size = larger, Failover = volume.Volume.Spec.Failover with { Policy = FailoverMode.Manual } },
        };
        await volume.UntilAsync(r => r.Status.Size == larger && r.Plan!.Unapplied is null, "the volume has grown");
        await ExpectSameCheckpointAsync();
        await primary.TerminateAsync();
        await RestartAsync();
        await primary.KillAsync();
        await RestartAsync();

        // A failover to the checkpoint overtakes a switchover to the same node.
        await primary.KillAsync();
        volume.Intent = new() { Failover = new(OfTerm: 1) };
        await volume.UntilAsync(_ => volume.Record.Term == 2, "the record names the secondary");
        volume.Intent = new() { SwitchOverTo = volume.Record.Primary };
        await volume.UntilAsync(_ => volume.Intent.SwitchOverTo is null, "the switchover is answered");
        SettledRequest answer = volume.Settled.Single(s => s.Verb == RequestVerb.Switchover);
        answer.Done.ShouldBeFalse();
        answer.Message.ShouldContain("may have discarded acknowledged writes");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);

        async Task RestartAsync()
        {
            await volume.UntilAsync(r => r.Status.Phase != VolumePhase.Protected, "the primary is missed");
            await primary.StartAsync();
            await ExpectSameCheckpointAsync();
        }

        async Task ExpectSameCheckpointAsync()
        {
            VolumeOutcome settled = await volume.UntilAsync(
                r => r.Plan is { State: VolumeState.Protected, Actions.Count: 0 }
                    && r.Seen.Replicas.All(replica => replica.SinceCheckpoint >= CheckpointSchedule.ShortestGap),
                "protected, and no checkpoint is due");
            settled.Status.Checkpoint.ShouldNotBeNull().Sequence.ShouldBe(2);
            await Guest.ExpectAsync(settled.Status.Endpoint!.SecondaryUri!, 0x5a);
        }
    }

    private static void ChangeToColo(VolumeFixture volume) => volume.Volume = volume.Volume with
    {
        Spec =
            volume.Volume.Spec with { Mode = VolumeMode.Colo, Checkpoint = new CheckpointSpec { Interval = Duration.FromSeconds(3600) } },
    };

    private static bool IsReady(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });
}
