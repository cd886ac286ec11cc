using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Causes each alert about a volume, and follows its runbook.</summary>
/// <remarks>If a cause restarts an agent, Prometheus starts afterwards. The shortened rules would report that restart.</remarks>
public sealed class AlertVolumeTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Alert_for_an_unserved_volume()
    {
        Volume volume = await VolumeAsync(spec: "failover: {policy: Manual}");
        await volume.WriteAsync("1M");
        File.Delete(DiskOf(volume, volume.Primary));
        await KillAsync(volume.Primary, "colo-agent.dll");
        await using OnCall onCall = await OnCall.StartAsync();

        (await onCall.CheckAsync("ColoFailoverFailed", $"Volume default/{volume.Name}")).ShouldContain("Manual");
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_a_dead_mount()
    {
        Claim claim = await ClaimAsync("exec sleep infinity");
        Node node = await claim.NodeAsync();
        try
        {
            // The operator would replace a pod that has a controller.
            await Cluster.Kubectl.OutputAsync("delete", "statefulset", claim.Name, "--cascade=orphan");
            await KillAsync(node, "colo-agent.dll", "colo-keeper.dll");
            await using OnCall onCall = await OnCall.StartAsync();

            (await onCall.CheckAsync("ColoMountDead", $"Claim default/{claim.Name}")).ShouldContain(claim.Pod);
            await onCall.RemedyAsync("POD_NAMESPACE=default", $"POD={claim.Pod}");
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("delete", "pod", claim.Pod, "--ignore-not-found");
        }
    }

    [Fact]
    public async Task Alert_for_a_stale_secondary()
    {
        Volume volume = await VolumeAsync();
        await using OnCall onCall = await OnCall.StartAsync();
        await WhileApartAsync(volume, async () =>
        {
            await volume.WriteAsync("1M");
            (await onCall.CheckAsync("ColoVolumeStale", volume.Name)).ShouldContain("Degraded");
        });
        await onCall.RemedyAsync();
    }

    [Fact]
    public Task Alert_for_a_long_resync() => ResyncAsync("ColoVolumeNotProtected", "resync: {maxBytesPerSecond: 1000000}");

    [Fact]
    public Task Alert_for_a_stalled_resync() => ResyncAsync("ColoResyncWithoutProgress", "resync: {maxBytesPerSecond: 1}");

    [Fact]
    public async Task Alert_for_a_full_buffer()
    {
        Volume volume = await VolumeAsync(spec: "buffer: {sizeLimit: 32Mi, onFull: Detach}");
        await volume.WriteAsync("29M");
        await KubeCluster.ColoctlAsync("checkpoint", volume.Name);
        await using OnCall onCall = await OnCall.StartAsync();
        await volume.WriteAsync("29M");

        (await onCall.CheckAsync("ColoBufferNearlyFull", volume.Name)).ShouldContain("32.0 MiB");
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_an_old_recovery_point()
    {
        Volume volume = await VolumeAsync();
        await using GuestWriter guest = volume.WriterOn(volume.Primary);
        await using OnCall onCall = await OnCall.StartAsync(speed: 40);

        (await onCall.CheckAsync("ColoCheckpointTooOld", volume.Name)).ShouldContain("checkpoint");
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_differing_copies()
    {
        Volume volume = await VolumeAsync();
        await volume.WriteAsync("1M");
        await using OnCall onCall = await OnCall.StartAsync(speed: 50);
        Divergence.Cause(DiskOf(volume, volume.Secondary));
        await KubeCluster.ColoctlAsync("verify", volume.Name, "--wait=false");

        (await onCall.CheckAsync("ColoCopiesDiffered", volume.Name)).ShouldContain("differed");
        await onCall.RemedyAsync();
    }

    private async Task ResyncAsync(string alert, string spec)
    {
        Volume volume = await VolumeAsync(spec: spec);
        await WhileApartAsync(volume, () => volume.WriteAsync("64M"));
        await volume.WaitStatusAsync("phase", "Syncing");
        await using OnCall onCall = await OnCall.StartAsync();

        (await onCall.CheckAsync(alert, volume.Name)).ShouldContain("Syncing");
        await onCall.RemedyAsync();
    }

    private static async Task WhileApartAsync(Volume volume, Func<Task> action)
    {
        await volume.Primary.CutFromAsync(volume.Secondary);
        try
        {
            await action();
        }
        finally
        {
            await volume.Primary.HealFromAsync(volume.Secondary);
        }
    }

    private static async Task KillAsync(Node node, params string[] programs)
    {
        string[][] pids = await Task.WhenAll(programs.Select(node.PidsAsync));
        (await Tool.RunAsync("/bin/kill", ["-KILL", .. pids.SelectMany(pid => pid)])).EnsureSuccess();
    }

    private static string DiskOf(Volume volume, Node node) => node.OnDisk($"/var/lib/colo/default/{volume.Uid}/disk.raw");
}
