using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Qemu;

namespace Colo.Cluster.Scenarios;

/// <summary>Planned maintenance under load loses no write and causes no failover.</summary>
public sealed class MaintenanceTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Node_of_the_primary_drained_and_then_switched_off()
    {
        Volume volume = await VolumeAsync(withLeader: true);
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);
        long start = Stopwatch.GetTimestamp();
        try
        {
            TimeSpan silent = await TakeoverAsync(old, successor, async () =>
            {
                await Cluster.Kubectl.OutputAsync(
                    "drain", volume.Primary.Name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=80s");
                Measurements.Add("drain took", Stopwatch.GetElapsedTime(start));
            });
            Measurements.Add("switchover: silent for", silent);

            await volume.WaitProtectedAsync();
            (await volume.StatusAsync("term")).ShouldBe("2", "the primary changes once");
            // Each failover begins with this Event. SwitchedOver may be missing, because the drain also evicts the leading operator.
            string[] events = await volume.EventReasonsAsync();
            events.ShouldNotBeEmpty();
            events.ShouldNotContain("FailingOver", "a drain causes a switchover, not a failover");

            successor.ResetGap();
            await volume.Primary.KillAsync();
            await volume.WaitStatusAsync("secondaryState", "Stale");
            await successor.WaitForWritesAsync(500);
            Measurements.Add("drained node switched off: writes held for", successor.LongestGap);
            await volume.Primary.BootAsync();
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", volume.Primary.Name);
        }

        await volume.WaitProtectedAsync();
        await old.DisposeAsync();
        await successor.DisposeAsync();
        await volume.VerifyAsync();
    }

    [Fact]
    public async Task Agents_restarted_under_load()
    {
        Volume volume = await VolumeAsync();
        await RollAsync(
            volume,
            () => Cluster.Kubectl.OutputAsync("-n", ClusterSettings.Namespace, "rollout", "restart", ClusterSettings.AgentSet));
    }

    [Fact]
    public async Task Agents_upgraded_under_a_qemu_guest()
    {
        using TempDirectory directory = new(onTmpfs: true);
        Volume volume = await VolumeAsync();
        string uri = $"nbd+unix:///{volume.Uid}?socket={volume.SocketOn(volume.Primary)}";
        string image = directory.File("empty.ext4");
        (await Tool.RunAsync("/sbin/mke2fs", "-q", "-t", "ext4", image, "64M")).EnsureSuccess();
        (await Tool.RunAsync("nbdcopy", "--flush", image, uri)).EnsureSuccess();

        const int Files = 60;
        await using GuestVm guest = GuestVm.Start(
            await GuestInitramfs.BuildAsync(directory), volume.SocketOn(volume.Primary), volume.Uid, Files);
        await guest.WaitForAsync("wrote 3");
        long start = Stopwatch.GetTimestamp();
        await Cluster.UpgradeAsync();
        Measurements.Add("upgrade took", Stopwatch.GetElapsedTime(start));
        await guest.WaitForAsync($"verified {Files} files");
        await guest.WaitForPowerOffAsync();

        (await volume.StatusAsync("term")).ShouldBe("1", "an upgrade is no reason for a failover");
        string copy = directory.File("after.ext4");
        (await Tool.RunAsync("nbdcopy", uri, copy)).EnsureSuccess();
        (await Tool.RunAsync("/sbin/e2fsck", "-fn", copy)).EnsureSuccess();
    }

    private async Task RollAsync(Volume volume, Func<Task> roll)
    {
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await guest.WaitForWritesAsync(500);
        guest.ResetGap();
        long start = Stopwatch.GetTimestamp();
        await roll();
        await Cluster.RolledOutAsync();
        Measurements.Add("rollout took", Stopwatch.GetElapsedTime(start));
        await guest.WaitForWritesAsync(500);
        Measurements.Add("longest silence", guest.LongestGap);

        (await volume.StatusAsync("term")).ShouldBe("1", "a restart is no reason for a failover");
        await volume.WaitProtectedAsync();
        await guest.DisposeAsync();
        await volume.VerifyAsync();
    }
}
