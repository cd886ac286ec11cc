using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Scenarios;

/// <summary>QEMU opens a disk over TCP, through the chart's Service and kube-proxy, with a certificate of the chart's CA.</summary>
public sealed class GuestServiceTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Guest_behind_the_service_goes_on_when_the_primarys_node_dies()
    {
        await Cluster.SetValueAsync("agent.guestTcp.enabled=true");
        await Cluster.HealthyAsync();
        Volume volume = await VolumeAsync();
        Node home = Cluster.Nodes.Single(node => node != volume.Primary && node != volume.Secondary);
        try
        {
            string uri = await AddressOfAsync(volume);
            await using RunningTool proxy = StartProxy(home);
            await IssueCertificateAsync(home, $"{volume.Name}.default.colo-guest");
            string[] qemu = await QemuArgumentsAsync(new(uri));
            await Poll.UntilAsync("the Service answers", async () =>
                await Tool.RunAsync(NodeScript, ["sh", home.Name, "timeout", "10", .. qemu, "-c", "read 0 4k"]) is { ExitCode: not 0 } read
                    ? read.Error + proxy.Error
                    : null);

            // It does not reconnect, so every command uses the first connection.
            await using RunningTool guest = RunningTool.Start(NodeScript, ["sh", home.Name, .. qemu]);
            await RunAsync(guest, "write -P 0x11 0 64k");
            await volume.Primary.KillAsync();
            long start = Stopwatch.GetTimestamp();
            await RunAsync(guest, "write -P 0x22 64k 64k");
            Measurements.Add("the write waited for", Stopwatch.GetElapsedTime(start));

            await RunAsync(guest, "read -P 0x11 0 64k");
            await RunAsync(guest, "read -P 0x22 64k 64k");
            (await AddressOfAsync(volume)).ShouldBe(uri);
        }
        finally
        {
            // The reboot removes kube-proxy and its rules.
            await home.KillAsync();
            await Cluster.HealthyAsync();
            await Cluster.SetValueAsync("agent.guestTcp.enabled=false");
        }
    }

    private static string NodeScript => Path.Combine(Built.Repository, "tests", "cluster", "node.sh");

    private static async Task<string> AddressOfAsync(Volume volume) => (string)(await volume.ObjectAsync())["status"]!["endpoint"]!["tcp"]!;

    /// <summary>The options keep it from changing the settings of connection tracking, which the whole machine shares.</summary>
    private static RunningTool StartProxy(Node node)
    {
        File.Copy(ClusterSettings.Kubeconfig, node.PathOf("/tmp/kubeconfig"), overwrite: true);
        return RunningTool.Start(NodeScript,
        [
            "sh", node.Name, "/colo/programs/kube-proxy", "--kubeconfig=/tmp/kubeconfig", $"--hostname-override={node.Name}",
            "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0",
        ]);
    }

    private static async Task RunAsync(RunningTool guest, string command)
    {
        int start = guest.Output.Length;
        await guest.Process.StandardInput.WriteLineAsync(command);
        await Poll.UntilAsync(command, () => Task.FromResult(
            guest.Output[start..] is var text && (text.Contains("ops/sec") || text.Contains("failed")) ? null : guest.Error));
        guest.Output[start..].ShouldNotContain("failed");
    }

    private async Task IssueCertificateAsync(Node node, string name)
    {
        foreach ((string key, string file) in new[] { ("crt", "ca-cert.pem"), ("key", "ca-key.pem") })
        {
            string text = await Cluster.Kubectl.OutputAsync(
                "-n", ClusterSettings.Namespace, "get", "secret", $"{ClusterSettings.Release}-managed-ca",
                "-o", $"jsonpath={{.data.tls\\.{key}}}");
            await File.WriteAllBytesAsync(node.PathOf($"/tmp/{file}"), Convert.FromBase64String(text));
        }

        await ClusterSettings.ScriptAsync(
            "node.sh", "sh", node.Name, "sh", "-c",
            "cd /tmp && openssl req -x509 -CA ca-cert.pem -CAkey ca-key.pem -newkey rsa:2048 -nodes -keyout client-key.pem "
            + $"-out client-cert.pem -subj /CN=guest -addext subjectAltName=DNS:{name} -addext basicConstraints=CA:FALSE");
    }

    /// <summary>The cluster has no DNS, so this resolves the name SERVICE.NAMESPACE.svc itself.</summary>
    private async Task<string[]> QemuArgumentsAsync(Uri disk)
    {
        string[] name = disk.Host.Split('.');
        string address = await Cluster.Kubectl.OutputAsync("-n", name[1], "get", "service", name[0], "-o", "jsonpath={.spec.clusterIP}");
        return
        [
            "qemu-io", "--object", "tls-creds-x509,id=tls,endpoint=client,dir=/tmp", "--image-opts",
            $"driver=nbd,server.type=inet,server.host={address.Trim()},server.port={disk.Port},export={disk.AbsolutePath[1..]},"
            + "tls-creds=tls,tls-hostname=colo-agent",
        ];
    }
}
