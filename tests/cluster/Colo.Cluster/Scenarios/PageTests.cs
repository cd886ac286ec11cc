using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Scenarios;

/// <summary>Uses `kubectl colo ui` in Chromium. The steps in the browser are in src/ui/tests/cluster.</summary>
public sealed class PageTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public async Task Page_shows_a_claim_with_a_good_a_failed_and_a_damaged_backup()
    {
        BackupTarget target = Own(new BackupTarget());
        await target.StartAsync();

        // As without VMs, the graphs must come from the agent's pod.
        await KubeCluster.RunAsync(
            "helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reuse-values", "--set", "vm.accessApi=false");
        await target.RunAsync("set-up-a-backup-target.md", "Choose a password");
        await target.AddAsync(Cluster);
        Claim claim = await ClaimAsync("while sleep 0.1; do date >/data/now; sync /data/now; done");
        await claim.NodeAsync();

        await BrowseAsync("good backup", claim.Name);
        await BrowseAsync("restore", claim.Name);
        Claim restored = Own(new Claim(Cluster, "restored"));
        await restored.RunAsync("exec sleep infinity");
        await restored.NodeAsync();
        await Cluster.Kubectl.OutputAsync("exec", restored.Pod, "--", "test", "-e", "/data/now");
        await restored.ScaleAsync(0);

        // A damaged backup is uploaded again while a node has its snapshot. So the next backup must remove the first from the nodes.
        string first = (await KubeCluster.RunAsync("kubectl", "get", "rvsnap", "-o", "name")).Trim();
        await KubeCluster.RunAsync("kubectl", "patch", first, "--type=merge", "-p", "spec: {keepLocal: false}");
        await target.HangDuringAsync(async () =>
        {
            await BrowseAsync("silent store", claim.Name);
            await using RunningTool backup = RunningTool.Start(
                ClusterSettings.Plugin,
                ["snapshot", "create", claim.Name, $"--backup-target={BackupTarget.Name}", "--kubeconfig", ClusterSettings.Kubeconfig]);
            await BrowseAsync("failed backup", claim.Name);
        });

        await Poll.UntilAsync("no node has the first snapshot", async () =>
            await KubeCluster.RunAsync("kubectl", "get", first, "-o", "jsonpath={.status.nodes[*]}") is [_, ..] nodes ? nodes : null);
        await target.DamageAsync();
        await Tool.RunAsync(ClusterSettings.Plugin, "backup", "check", claim.Name, "--kubeconfig", ClusterSettings.Kubeconfig);
        await BrowseAsync("damaged backup", claim.Name);
    }

    [Fact]
    public async Task Page_gives_a_tenant_the_console_and_the_graphs_of_a_vm_in_one_namespace()
    {
        Vm vm = await VmAsync();
        await vm.ApplyVolumesAsync();
        await vm.ApplyAsync(ProtectionMode.Restart);
        await vm.WaitProtectedAsync(vm.First, secondary: null);
        await Cluster.Kubectl.OutputAsync("wait", "--for=condition=Available", $"apiservice/{VmAccessApi.ApiServiceName}", "--timeout=90s");
        Tenant tenant = Own(new Tenant(Cluster));
        await tenant.CreateAsync();

        await BrowseAsync("tenant", vm.Name, tenant.Kubeconfig);
    }

    private static async Task BrowseAsync(string test, string name, string? kubeconfig = null)
    {
        ToolResult result = await Tool.RunAsync(
            "env",
            [
                "-C", Path.Combine(Built.Repository, "src", "ui"), $"KUBECONFIG={kubeconfig ?? ClusterSettings.Kubeconfig}",
                $"PLUGIN={ClusterSettings.Plugin}", $"NAME={name}",
                "node", "--test", "--test-reporter=spec", $"--test-name-pattern=^{test}$", "tests/cluster/page.test.ts",
            ],
            3 * Poll.StepTimeout);
        result.EnsureSuccess().ShouldContain($"✔ {test}");
    }
}
