using Colo.Contracts;
using Colo.Control;

namespace Colo.Control.Tests.Execution;

/// <summary>The agents of an idle volume are stopped one after the other, while the control plane runs.</summary>
public sealed class OrderlyStopTests
{
    [Fact]
    public async Task A_stopped_secondary_stays_in_sync_and_replaces_a_lost_disk()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (string primary, string secondary) = await WriteAsync(volume);

        await volume[secondary].TerminateAsync();

        await StopAndLoseDiskAsync(volume, primary, survivor: secondary);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_stopped_primary_stays_in_sync_after_its_failover_and_replaces_a_lost_disk()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (string primary, string secondary) = await WriteAsync(volume);

        await volume[primary].TerminateAsync();
        await volume.UntilAsync(_ => volume.Record.Primary == secondary, "the secondary takes over");

        await StopAndLoseDiskAsync(volume, secondary, survivor: primary);
    }

    [Fact]
    public async Task An_idle_volume_is_protected_again_when_its_stopped_secondary_returns()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (_, string secondary) = await WriteAsync(volume);
        await volume[secondary].TerminateAsync();
        await UntilDeferredAsync(volume);

        await volume[secondary].StartAsync();

        await volume.UntilProtectedAsync();
    }

    private static async Task<(string Primary, string Secondary)> WriteAsync(VolumeFixture volume)
    {
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        return (volume.Record.Primary, volume.Record.Secondary);
    }

    private static Task<VolumeOutcome> UntilDeferredAsync(VolumeFixture volume) => volume.UntilAsync(
        r => r.Status.Message.Contains("stays in sync until the volume is used", StringComparison.Ordinal), "the status names the stop");

    private static async Task StopAndLoseDiskAsync(VolumeFixture volume, string last, string survivor)
    {
        ReplicatedVolumeStatus status = (await UntilDeferredAsync(volume)).Status;
        status.Phase.ShouldBe(VolumePhase.Degraded);
        status.Conditions.Single(c => c.Type == ConditionType.Ready).Status.ShouldBe("True");
        await volume[last].TerminateAsync();
        volume.Record.SecondaryState.ShouldBe(SecondaryState.InSync);

        File.Delete(volume[last].DiskPath(VolumeFixture.Uid));
        await Task.WhenAll(volume[last].StartAsync(), volume[survivor].StartAsync());

        await volume.UntilAsync(r => volume.Record.Primary == survivor && r.Status.Endpoint?.Uri is not null, "the other copy serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }
}
