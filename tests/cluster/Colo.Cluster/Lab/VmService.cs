using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Cluster.Lab;

/// <summary>Runs kube-proxy in the scenario's own network namespace, so that it and its child processes reach a VM's Service.</summary>
internal sealed class VmService : IAsyncDisposable
{
    private readonly string program;
    private readonly RunningTool proxy;

    private VmService(string address, string program, Node node)
    {
        (Address, this.program) = (address, program);

        // kube-proxy needs the name of a Node. It must neither change the machine's limits of connection tracking, nor drop packets that
        // look invalid: this namespace also switches the nodes' traffic, and routes only one direction of some connections.
        proxy = RunningTool.Start(program,
        [
            $"--kubeconfig={ClusterSettings.Kubeconfig}", $"--hostname-override={node.Name}", "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0", "--conntrack-tcp-be-liberal",
            "--iptables-localhost-nodeports=false", "--oom-score-adj=0",
        ]);
    }

    /// <summary>The Service's ClusterIP.</summary>
    public string Address { get; }

    /// <summary>Waits until kube-proxy knows the Service of a VM in the namespace default. The guest may not answer yet.</summary>
    public static async Task<VmService> ConnectAsync(KubeCluster cluster, string vmName)
    {
        string address = "";
        await Poll.UntilAsync($"the Service {vmName} exists", async () =>
        {
            address = await cluster.Kubectl.OutputAsync("get", "service", vmName, "--ignore-not-found", "-o=jsonpath={.spec.clusterIP}");
            return string.IsNullOrWhiteSpace(address) ? "it does not" : null;
        });

        string apiServer = await KubePrograms.PathOfAsync("kube-apiserver");
        string folder = Path.GetDirectoryName(File.ResolveLinkTarget(apiServer, returnFinalTarget: true)?.FullName ?? apiServer)!;
        VmService service = new(address.Trim(), Path.Combine(folder, "kube-proxy"), cluster.Nodes[0]);
        try
        {
            // The kernel needs some route before kube-proxy's rules replace the address. No packet takes this one.
            (await Tool.RunAsync("ip", "route", "replace", service.Address, "via", cluster.Nodes[0].Address)).EnsureSuccess();
            await Poll.UntilAsync($"kube-proxy has rules for {vmName}", async () =>
                (await Tool.RunAsync("iptables-save")).Output.Contains($" {service.Address}/32 ", StringComparison.Ordinal)
                    ? null
                    : service.proxy.Error);
            return service;
        }
        catch
        {
            await service.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await proxy.DisposeAsync();
        await Tool.RunAsync(program, "--cleanup");
        await Tool.RunAsync("ip", "route", "delete", Address);
    }
}
