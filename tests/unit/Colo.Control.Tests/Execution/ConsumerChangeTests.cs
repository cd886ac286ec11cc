using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class ConsumerChangeTests
{
    [Fact]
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
}
