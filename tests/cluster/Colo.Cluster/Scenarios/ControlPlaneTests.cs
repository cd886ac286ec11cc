using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Cluster.Scenarios;

/// <summary>The control plane is down. Guests notice it only if a decision is needed, and then they wait.</summary>
public sealed class ControlPlaneTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>Kills the operators just before the heartbeat timeout expires.</summary>
    [Fact]
    public async Task Operators_killed_in_the_middle_of_a_failover() =>
        await KillOperatorsAsync(_ => Task.Delay(TimeSpan.FromMilliseconds(Random.Shared.Next(2200, 2800))));

    /// <summary>The record names the new primary, which may not know yet.</summary>
    [Fact]
    public async Task Operators_killed_as_the_record_has_changed() =>
        await KillOperatorsAsync(watch => Eventually.TrueAsync(
            () => watch.Output.Contains("\n2 ", StringComparison.Ordinal), "the record changes"));

    private async Task KillOperatorsAsync(Func<RunningTool, Task> moment)
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter old = volume.WriterOn(volume.Primary);
        await using GuestWriter successor = volume.WriterOn(volume.Secondary);
        await using RunningTool watch = RunningTool.Start(
            await KubePrograms.PathOfAsync("kubectl"),
            ["--kubeconfig", ClusterSettings.Kubeconfig, "get", "rvol", volume.Name, "-w", "-o",
                "jsonpath={.status.term} {.status.phase}{'\\n'}"]);
        await Eventually.TrueAsync(() => watch.Output.Contains("1 Protected", StringComparison.Ordinal), "the watch has begun");
        OperatorProcesses operators = await OperatorProcesses.FindAsync(Cluster.Nodes.Where(node => node != volume.Primary));

        long killed = 0;
        TimeSpan silent = await TakeoverAsync(old, successor, async () =>
        {
            await volume.Primary.KillAsync();
            await moment(watch);
            await operators.KillAsync();
            killed = Stopwatch.GetTimestamp();
        });
        Measurements.Add("operators killed after", Stopwatch.GetElapsedTime(old.LastAck!.Value, killed));
        Measurements.Add("kill of the node to first answer on the other node", silent);

        await volume.Primary.BootAsync();
        await volume.WaitStatusAsync("currentSecondary", volume.Primary.Name);
        await volume.WaitProtectedAsync();
        await successor.DisposeAsync();
        await old.DisposeAsync();
        await volume.VerifyAsync();
    }

    [Fact]
    public async Task Api_server_away_and_then_the_secondary_lost()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await guest.WaitForWritesAsync(500);
        guest.ResetGap();

        await Cluster.StopApiServerAsync();
        try
        {
            // The outage lasts longer than every Lease and heartbeat timeout. Writes must still be acknowledged after that.
            await Task.Delay(TimeSpan.FromSeconds(12));
            await guest.WaitForWritesAsync(500);
            Measurements.Add("longest silence without an API server", guest.LongestGap);

            await volume.Secondary.KillAsync();
            await WritesHoldAsync(guest);
        }
        finally
        {
            await Cluster.StartApiServerAsync();
        }

        long start = Stopwatch.GetTimestamp();
        await guest.WaitForWritesAsync(500);
        Measurements.Add("API server restart to resumed writes", Stopwatch.GetElapsedTime(start));

        await volume.Secondary.BootAsync();
        await volume.WaitProtectedAsync();
        (await volume.StatusAsync("currentPrimary")).ShouldBe(volume.Primary.Name);
        await guest.DisposeAsync();
        await volume.VerifyAsync();
    }

    /// <summary>Without the arbiter the primary cannot mark the secondary as stale, so it must not acknowledge writes.</summary>
    private static async Task WritesHoldAsync(GuestWriter guest)
    {
        // Wait out the peer timeout, during which a write may still be waiting for the secondary.
        await Task.Delay(TimeSpan.FromSeconds(5));
        long before = guest.Acknowledged;
        await Task.Delay(TimeSpan.FromSeconds(8));
        guest.Acknowledged.ShouldBe(before, "a write was acknowledged before the secondary was recorded as stale");
    }
}
