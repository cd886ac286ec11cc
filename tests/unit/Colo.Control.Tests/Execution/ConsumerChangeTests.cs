using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class ConsumerChangeTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_failover_that_is_due_runs_before_a_grant()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "protected");
        (string primary, string secondary) = (volume.Record.Primary, volume.Record.Secondary);
        await volume[primary].KillAsync();
        await Eventually.TrueAsync(() => volume.Watcher.Describe(primary).SilentFor > TimeSpan.FromSeconds(6), "the failover is due");
        List<VolumeRecord> written = [];
        volume.RecordChanged = record =>
        {
            written.Add(record);
            return Task.CompletedTask;
        };
        volume.Fronts[secondary] = new() { Access = ConsumerAccess.Exclusive };

        await volume.UntilAsync(r => r.ChangedConsumers, "granted");

        written.Select(r => (r.Primary, r.Consumers.Count)).ShouldBe([(secondary, 0), (secondary, 1)]);
        written[1].Consumers[0].Token.ShouldBe(written[1].Revision);
    }

    [Fact]
    public async Task The_primary_follows_its_consumer_with_the_data_and_then_obeys_a_user()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "protected");
        (string primary, string secondary) = (volume.Record.Primary, volume.Record.Secondary);
        await Guest.WriteAsync(volume.GuestUri(), 7);
        volume.Fronts[secondary] = new() { Access = ConsumerAccess.Exclusive };

        await volume.UntilAsync(r => r.Status.CurrentPrimary == secondary && r.Status.Phase == VolumePhase.Protected, "it follows");
        VolumeConsumer consumer = volume.Record.Consumers.ShouldHaveSingleItem();

        // A request is refused if an agent's report is late, which happens on a busy machine.
        do
        {
            volume.Settled.Count.ShouldBeLessThan(5, string.Join('\n', volume.Settled));
            volume.Intent = new() { SwitchOverTo = primary };
            await volume.UntilAsync(r => volume.Intent.SwitchOverTo is null && r.Status.Phase == VolumePhase.Protected, "it is answered");
        }
        while (!volume.Settled[^1].Done);
        volume.RestartReconciler();

        VolumeOutcome chosen = await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "protected again");
        chosen.Status.CurrentPrimary.ShouldBe(primary, string.Join('\n', volume.Events));
        chosen.Status.PrimaryChosenAtRevision.ShouldNotBeNull().ShouldBeGreaterThanOrEqualTo(consumer.Token);
        volume.Fronts.Clear();
        await volume.UntilAsync(r => r.ChangedConsumers, "released");
        await Eventually.TrueAsync(
            async () => (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", "read 0 4k", volume.GuestUri())).ExitCode == 0,
            "the primary admits a guest again");
        await Guest.ExpectAsync(volume.GuestUri(), 7);
    }
}
