using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>A node loses its power while its guest writes.</summary>
public sealed class NodeLossTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Primary_killed() => await KillPrimaryAsync(await VolumeAsync());

    [Fact]
    public async Task Primary_killed_together_with_the_leading_operator()
    {
        Volume volume = await VolumeAsync(withLeader: true);
        await KillPrimaryAsync(volume, () => Cluster.KillWithLeadersAsync(volume.Primary));
    }

    [Fact]
    public async Task Secondary_killed()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await guest.WaitForWritesAsync(500);
        guest.ResetGap();

        await volume.Secondary.KillAsync();
        await volume.WaitStatusAsync("secondaryState", "Stale");
        await guest.WaitForWritesAsync(1000);
        Measurements.Add("writes held for", guest.LongestGap);

        await volume.Secondary.BootAsync();
        await volume.WaitProtectedAsync();
        await guest.DisposeAsync();
        await volume.VerifyAsync();
    }

    /// <summary>No request fails, and no packet closes the connection. Only the primary's keepalive notices the loss.</summary>
    [Fact]
    public async Task Secondary_killed_under_an_idle_guest_is_noticed_and_can_take_over_later()
    {
        Volume volume = await VolumeAsync();
        await using NbdClientDevice idle =
            await NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = volume.EndpointOn(volume.Primary) });

        await volume.Secondary.KillAsync();
        await volume.WaitStatusAsync("secondaryState", "Stale");
        await volume.Secondary.BootAsync();
        await volume.WaitProtectedAsync();

        await KillPrimaryAsync(volume);
    }

    private static async Task KillPrimaryAsync(Volume volume, Func<Task>? kill = null)
    {
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);
        TimeSpan silent = await TakeoverAsync(old, successor, kill ?? volume.Primary.KillAsync);
        Measurements.Add("kill to first answer on the other node", silent);

        long start = Stopwatch.GetTimestamp();
        await volume.Primary.BootAsync();
        await volume.WaitStatusAsync("currentSecondary", volume.Primary.Name);
        await volume.WaitProtectedAsync();
        Measurements.Add("boot to Protected", Stopwatch.GetElapsedTime(start));
        await successor.DisposeAsync();
        await old.DisposeAsync();
        await volume.VerifyAsync();
    }
}
