using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Causes each alert about a node or a process, and follows its runbook.</summary>
public sealed class AlertNodeTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Alert_for_a_dead_node()
    {
        Volume volume = await VolumeAsync();
        await using OnCall onCall = await OnCall.StartAsync();
        await volume.Primary.KillAsync();
        await volume.WaitStatusAsync("currentPrimary", volume.Secondary.Name);

        (await onCall.CheckAsync("ColoAgentDown", volume.Primary.Name)).ShouldContain(volume.Name);

        await volume.Primary.BootAsync();
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_missing_operators()
    {
        await using OnCall onCall = await OnCall.StartAsync();
        try
        {
            await ScaleAsync("--replicas=0");
            (await onCall.CheckAsync("ColoOperatorDown", "colo-operator")).ShouldContain("0 desired");
            await onCall.RemedyAsync();
        }
        finally
        {
            await ScaleAsync("--replicas=2");
        }

        static Task<string> ScaleAsync(string replicas) =>
            KubeCluster.RunAsync("kubectl", "scale", "deployment", "-l", "app.kubernetes.io/component=operator", replicas);
    }

    [Fact]
    public async Task Alert_for_held_writes()
    {
        Volume volume = await VolumeAsync(spec: "failover: {policy: Manual}");
        await using OnCall onCall = await OnCall.StartAsync();
        await volume.Primary.CutFromApiServerAsync();
        await volume.Primary.CutFromAsync(volume.Secondary);
        Task write = volume.WriteAsync("4k");
        try
        {
            (await onCall.CheckAsync("ColoVolumeSuspended", volume.Primary.Name)).ShouldContain("holds the guest's writes");
        }
        finally
        {
            await volume.Primary.HealFromAsync(volume.Secondary);
            await volume.Primary.HealFromApiServerAsync();
            await write;
        }

        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_a_full_pool()
    {
        (Volume volume, PoolDisk disk) = await VolumeWithSecondaryDiskAsync();
        await using OnCall onCall = await OnCall.StartAsync();
        await disk.FillAsync();
        await volume.WriteAsync("32M");
        await onCall.WaitForDataAsync("colo:volume:unprotected");

        (await onCall.CheckAsync("ColoPoolNearlyFull", volume.Secondary.Name)).ShouldContain(volume.Secondary.Name);

        await disk.MakeRoomAsync();
        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_a_dead_disk()
    {
        (Volume volume, PoolDisk disk) = await VolumeWithSecondaryDiskAsync();
        await using OnCall onCall = await OnCall.StartAsync();
        await disk.FailAsync();
        try
        {
            await volume.WriteAsync("1M");
            (await onCall.CheckAsync("ColoReplicationError", volume.Secondary.Name)).ShouldContain("Input/output error");
        }
        finally
        {
            await disk.ReplaceAsync();
        }

        await onCall.RemedyAsync();
    }

    [Fact]
    public async Task Alert_for_an_expiring_certificate()
    {
        Pod pod = (await Cluster.PodsAsync("operator"))[0];
        try
        {
            await ShortenCertificateAsync(pod);
            await using OnCall onCall = await OnCall.StartAsync();
            (await onCall.CheckAsync("ColoCertificateExpiresSoon", $"colo-operator on {pod.Node}")).ShouldContain("mode: managed");
            await onCall.RemedyAsync($"POD={pod.Name}");
        }
        finally
        {
            await KubeCluster.RunAsync("kubectl", "delete", "pod", pod.Name, "--ignore-not-found");
        }
    }

    /// <summary>Gives an operator a certificate for ten days, as if its renewal had failed for a long time.</summary>
    private static async Task ShortenCertificateAsync(Pod pod)
    {
        string uid = (await KubeCluster.RunAsync("kubectl", "get", "pod", pod.Name, "-o=jsonpath={.metadata.uid}")).Trim();
        await ClusterSettings.ScriptAsync(
            "node.sh", "sh", pod.Node, "sh", "-c",
            $"cd /var/lib/kubelet/pods/{uid}/volumes/kubernetes.io~empty-dir && openssl req -x509 -key own-tls/tls.key -days 10 "
            + "-CA authority/tls.crt -CAkey authority/tls.key -subj /CN=colo-operator -addext subjectAltName=DNS:colo-operator "
            + "-addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth -out own-tls/tls.crt");
    }
}
