using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

public sealed class RawClaimTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>Prints what the former pod has written.</summary>
    private const string Script = """
        found=$(head -c 7 /data | tr -d '\0')
        printf written | dd of=/data conv=fsync status=none || true
        echo "found [$found]"
        exec sleep infinity
        """;

    /// <summary>The device itself is writable. The kubelet and the container runtime must prevent the write.</summary>
    [Fact]
    public async Task Raw_claim_of_a_read_only_pod()
    {
        Claim claim = await ClaimAsync(Script, "Block");
        await WaitForLogAsync(claim, "found []");

        const string Patch = """[{"op": "add", "path": "/spec/template/spec/volumes/1/persistentVolumeClaim/readOnly", "value": true}]""";
        await Cluster.Kubectl.OutputAsync("patch", "statefulset", claim.Name, "--type=json", "-p", Patch);

        await WaitForLogAsync(claim, "found [written]");
        await WaitForLogAsync(claim, "Operation not permitted");
    }

    /// <summary>The agent's cleanup depends on the kubelet's directory layout, so only a real kubelet can test it.</summary>
    [Fact]
    public async Task Raw_claim_that_a_restarted_kubelet_forgets()
    {
        Claim claim = await ClaimAsync(Script, "Block");
        await WaitForLogAsync(claim, "found []");
        Node node = await claim.NodeAsync();
        string uid = (await Cluster.Kubectl.OutputAsync("get", "pod", claim.Pod, "-o", "jsonpath={.metadata.uid}")).Trim();
        string links = node.OnDisk($"/var/lib/kubelet/pods/{uid}/volumeDevices/kubernetes.io~csi");
        Directory.GetFileSystemEntries(links).ShouldHaveSingleItem();
        try
        {
            await Cluster.Kubectl.OutputAsync("cordon", node.Name);

            // The kubelet removes its link before it calls the agent. Both die before that call is carried out.
            await node.SignalAsync("STOP", "colo-agent.dll");
            await Cluster.Kubectl.OutputAsync("delete", "pod", claim.Pod, "--wait=false");
            await Poll.UntilAsync("the link is removed", () => Task.FromResult(Directory.GetFileSystemEntries(links).FirstOrDefault()));
            await node.SignalAsync("KILL", "/colo/programs/kubelet");
            await node.SignalAsync("KILL", "colo-agent.dll");

            await WaitForLogAsync(claim, "found [written]");
            (await claim.NodeAsync()).ShouldNotBe(node);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", node.Name);
        }
    }

    /// <summary>A restarted kubelet unstages a claim that it cannot read. The agent must find the running pod by its cgroup.</summary>
    [Fact]
    public async Task Raw_claim_that_is_unstaged_while_its_pod_runs()
    {
        Claim claim = await ClaimAsync(Script, "Block");
        await WaitForLogAsync(claim, "found []");
        Node node = await claim.NodeAsync();
        string rejection = $"{await claim.FieldAsync("metadata.name")} stays staged";
        await Cluster.Kubectl.OutputAsync("delete", "pvc", claim.Name, "--wait=false");
        await Cluster.Kubectl.OutputAsync("patch", "pvc", claim.Name, "--type=merge", "-p", """{"metadata": {"finalizers": null}}""");

        await node.SignalAsync("TERM", "/colo/programs/kubelet");

        string log = node.OnDisk("/var/log/node/kubelet.log");
        await Poll.UntilAsync(
            "the agent rejects the unstage",
            async () => (await File.ReadAllTextAsync(log)).Contains(rejection, StringComparison.Ordinal) ? null : "not yet");
        await Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "dd", "if=/dev/zero", "of=/data", "count=1", "conv=fsync");
    }

    /// <summary>The agent waits a minute before it releases a stage, and the next kubelet retries with growing pauses.</summary>
    private Task WaitForLogAsync(Claim claim, string line) => Poll.UntilAsync(
        $"{claim.Pod} prints '{line}'",
        async () =>
        {
            ToolResult log = await Cluster.Kubectl.RunAsync("logs", claim.Pod);
            return log.Output.Contains(line, StringComparison.Ordinal) ? null : log.Output + log.Error;
        },
        3 * Poll.StepTimeout);
}
