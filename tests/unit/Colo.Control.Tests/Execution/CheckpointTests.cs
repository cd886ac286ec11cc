using Colo.Contracts;
using Colo.Control;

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

    [Fact]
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

    [Fact]
    public async Task A_volume_without_checkpoints_has_no_checkpoint_age()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();

        // The initial resync ends with a checkpoint. Its age would grow forever.
        VolumeOutcome outcome = await volume.UntilProtectedAsync();

        outcome.Status.Checkpoint.ShouldNotBeNull().LastTime.ShouldBeNull();
    }

    private static void ChangeToColo(VolumeFixture volume) => volume.Volume = volume.Volume with
    {
        Spec =
            volume.Volume.Spec with { Mode = VolumeMode.Colo, Checkpoint = new CheckpointSpec { Interval = Duration.FromSeconds(3600) } },
    };

    private static bool IsReady(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });
}
