using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class VolumeUseTests(KubeApiServerFixture kube, KeptCluster kept) : SharedClusterTest(kube, kept)
{
    [Fact]
    public async Task A_deleted_volume_serves_its_guest_and_protects_the_CRDs_until_that_disconnects()
    {
        ClusterSnapshots user = new(Cluster);
        await ProtectedVolumeAsync();
        await NodesSayAsync("true true");
        await using (GuestWriter guest = StartGuest())
        {
            await guest.WaitForWritesAsync(1);

            await user.DeleteVolumeAsync(VolumeName);

            await user.VolumeSaysAsync(VolumeName, "The deletion waits until its NBD guest has disconnected");
            await Cluster.EventAsync(VolumeName, "DeletionWaits");
            await guest.WaitForWritesAsync(10);
        }

        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync(VolumeName), "the volume is gone");
        await NodesSayAsync("false false");
    }

    [Fact]
    public async Task The_nodes_name_a_guest_until_it_disconnects()
    {
        await ProtectedVolumeAsync();
        await using (GuestWriter guest = StartGuest())
        {
            await guest.WaitForWritesAsync(1);
            await UsersAreAsync($"the guest of the volume {Cluster.Namespace}/{VolumeName}");
            await GuestConnectedIsAsync("true");
        }

        await UsersAreAsync("");
        await GuestConnectedIsAsync("");
    }

    private Task GuestConnectedIsAsync(string expected) => Eventually.TrueAsync(
        async () => (await Cluster.Admin.OutputAsync(
            "get", "rvol", VolumeName, "-n", Cluster.Namespace, "-o", "jsonpath={.status.guestConnected}")).Trim() == expected,
        $"guestConnected is '{expected}'");

    private Task UsersAreAsync(string expected) => Eventually.TrueAsync(
        async () => (await Cluster.Admin.OutputAsync("get", "colonodes", "-n", Cluster.Namespace, "-o", "jsonpath={.items[*].status.inUse}"))
            .Trim('[', ']', '"', ' ', '\n') == expected,
        $"inUse of the nodes is '{expected}'");

    private Task NodesSayAsync(string expected) => Eventually.TrueAsync(
        async () => (await Cluster.Admin.OutputAsync(
            "get", "colonodes", "-n", Cluster.Namespace, "-o", "jsonpath={.items[*].status.hasVolumes}")).Trim() == expected,
        $"hasVolumes of the nodes is {expected}");
}
