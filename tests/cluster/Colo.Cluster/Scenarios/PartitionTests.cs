using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Links break or processes hang. A primary that is unreachable but alive must not cause a split brain.</summary>
public sealed class PartitionTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>Longer than the heartbeat, peer and Lease timeouts.</summary>
    private static readonly TimeSpan Long = TimeSpan.FromSeconds(15);

    [Fact]
    public async Task Network_of_the_primary_cut()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);
        Measurements.Add("cut to first answer on the other node", await TakeoverAsync(old, successor, volume.Primary.CutAsync));

        // The old primary is still running and must not acknowledge anything.
        await Task.Delay(Long);
        await volume.Primary.HealAsync();
        await VerifyRecoveryAsync(volume, old, successor);
    }

    [Fact]
    public async Task Agent_of_the_primary_frozen_and_thawed()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);
        TimeSpan silent = await TakeoverAsync(old, successor, () => volume.Primary.SignalAsync("STOP", "colo-agent.dll"));
        Measurements.Add("freeze to first answer on the other node", silent);

        await Task.Delay(Long);
        await volume.Primary.SignalAsync("CONT", "colo-agent.dll");
        await VerifyRecoveryAsync(volume, old, successor);
    }

    [Fact]
    public async Task Agent_of_the_secondary_frozen_and_thawed()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await guest.WaitForWritesAsync(500);
        guest.ResetGap();

        await volume.Secondary.SignalAsync("STOP", "colo-agent.dll");
        await volume.WaitStatusAsync("secondaryState", "Stale");
        await guest.WaitForWritesAsync(1000);
        Measurements.Add("writes held for", guest.LongestGap);
        await volume.Secondary.SignalAsync("CONT", "colo-agent.dll");

        await volume.WaitProtectedAsync();
        (await volume.StatusAsync("currentPrimary")).ShouldBe(volume.Primary.Name);
        await guest.DisposeAsync();
        await volume.VerifyAsync();
    }

    [Fact]
    public async Task Link_between_the_replicas_cut()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await using GuestWriter other = volume.WriterOn(volume.Secondary);
        await guest.WaitForWritesAsync(500);
        guest.ResetGap();

        await volume.Primary.CutFromAsync(volume.Secondary);
        await volume.WaitStatusAsync("secondaryState", "Stale");
        await guest.WaitForWritesAsync(1000);
        Measurements.Add("writes held for", guest.LongestGap);
        await volume.Primary.HealFromAsync(volume.Secondary);

        await volume.WaitProtectedAsync();
        other.FirstAck.ShouldBeNull("the secondary served, although its primary was alive");
        await guest.DisposeAsync();
        await other.DisposeAsync();
        await volume.VerifyAsync();
    }

    private static async Task VerifyRecoveryAsync(Volume volume, GuestWriter old, GuestWriter successor)
    {
        await volume.WaitStatusAsync("currentSecondary", volume.Primary.Name);
        await volume.WaitProtectedAsync();
        await successor.WaitForWritesAsync(100);
        AssertNoOverlap(old, successor);
        await old.DisposeAsync();
        await successor.DisposeAsync();
        await volume.VerifyAsync();
    }
}
