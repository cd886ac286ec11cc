using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class FollowingCopyTests
{
    [Fact, Trait("Run", "rare")]
    public async Task After_a_drain_a_single_copy_returns_to_the_node_of_its_pod_with_its_data()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();

        // If the agent notices the NBD client below, the copy on that node stays for this time.
        FailoverSpec failover = new() { ReplaceAfter = Duration.FromSeconds(0) };
        volume.Volume = volume.Volume with { Spec = new() { Size = volume.Volume.Spec.Size, Replicas = 1, Failover = failover } };
        await volume.UntilAsync(IsSettled, "the copy serves");
        string drained = volume.Record.Primary;
        volume.Cordoned.Add(drained);
        await volume.UntilAsync(o => IsSettled(o) && o.Status.CurrentPrimary != drained, "the copy has left");
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        volume.Cordoned.Clear();
        volume.Fronts[drained] = new() { Uid = VolumeFixture.Uid, Access = ConsumerAccess.Exclusive };

        await volume.UntilAsync(o => IsSettled(o) && o.Status.CurrentPrimary == drained, "the copy has returned");
        volume.Fronts.Clear();
        await volume.UntilAsync(_ => volume.Record.Consumers.Count == 0, "the pod has left");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    private static bool IsSettled(VolumeOutcome outcome) => outcome.Plan is { State: VolumeState.SingleCopy, Actions.Count: 0 };
}
