using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>A claim of the chart's StorageClass, and a StatefulSet whose one pod uses it. Disposing it deletes both.</summary>
internal sealed class Claim(KubeCluster cluster, string name) : IAsyncDisposable
{
    /// <summary>The user "nobody", which the image's /etc/passwd has.</summary>
    private const int User = 65534;

    public string Name => name;

    public string Resources { get; init; } = "{requests: {storage: 256Mi}}";

    /// <summary>The pod runs on this node while that is available.</summary>
    public Node? PreferredNode { get; init; }

    public string Pod => name + "-0";

    /// <summary>The name of the PersistentVolume and of the ReplicatedVolume.</summary>
    private string volume = "";
    private string uid = "";

    /// <summary>
    /// Runs a shell script in the pod, and returns when the volume is Protected. The pod has this machine's programs, its node's network,
    /// and the claim at /data.
    /// </summary>
    public async Task ApplyAsync(string script, string volumeMode = "Filesystem", string storageClass = "colo", Claim? source = null)
    {
        string dataSource = source is null ? "" : $"dataSource: {{kind: PersistentVolumeClaim, name: {source.Name}}}";
        await cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata: {name: {{name}}}
            spec:
              storageClassName: {{storageClass}}
              accessModes: [ReadWriteOnce]
              volumeMode: {{volumeMode}}
              {{dataSource}}
              resources: {{Resources}}
            """);
        await RunAsync(script, isBlock: volumeMode == "Block");
    }

    /// <summary>Like <see cref="ApplyAsync"/>, for a claim that exists.</summary>
    public async Task RunAsync(string script, bool isBlock = false)
    {
        string preference = PreferredNode is null ? "" : $$"""
            {weight: 100, preference: {matchFields: [{key: metadata.name, operator: In, values: [{{PreferredNode.Name}}]}]} }
            """;
        await cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: apps/v1
            kind: StatefulSet
            metadata: {name: {{name}}}
            spec:
              selector: {matchLabels: {app: {{name}} } }
              template:
                metadata: {labels: {app: {{name}} } }
                spec:
                  hostNetwork: true
                  affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{{preference}}]} }
                  terminationGracePeriodSeconds: 2
                  securityContext: {runAsUser: {{(isBlock ? 0 : User)}}, fsGroup: {{User}}}
                  containers:
                    - name: main
                      image: localhost/colo-agent:e2e
                      imagePullPolicy: Never
                      command: [bash, -ec, {{JsonValue.Create(script).ToJsonString()}}]
                      volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}{{(isBlock ? "" : ", {name: data, mountPath: /data}")}}]
                      volumeDevices: [{{(isBlock ? "{name: data, devicePath: /data}" : "")}}]
                  volumes:
                    - {name: usr, hostPath: {path: /usr} }
                    - {name: data, persistentVolumeClaim: {claimName: {{name}} } }
            """);
        await WaitBoundAsync();
    }

    /// <summary>Applies only a ReadWriteMany Block claim. The caller creates and deletes its pods.</summary>
    public Task ApplySharedBlockAsync() => cluster.Kubectl.ApplyAsync(
        $$"""
        apiVersion: v1
        kind: PersistentVolumeClaim
        metadata: {name: {{name}}}
        spec: {storageClassName: colo, accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 256Mi} } }
        """);

    /// <summary>Returns when the volume is Protected.</summary>
    public async Task WaitBoundAsync()
    {
        await Poll.UntilAsync($"{name} is bound", async () =>
        {
            volume = (await cluster.Kubectl.OutputAsync("get", "pvc", name, "-o", "jsonpath={.spec.volumeName}")).Trim();
            return volume.Length > 0 ? null : "pending";
        });
        uid = await FieldAsync("metadata.uid");
        await (await FieldAsync("spec.replicas") == "1" ? Task.CompletedTask : WaitProtectedAsync());
    }

    /// <summary>Waits until the pod runs, and returns its node.</summary>
    public async Task<Node> NodeAsync()
    {
        string[] found = [];
        await Poll.UntilAsync($"{Pod} runs", async () =>
        {
            ToolResult pod = await cluster.Kubectl.RunAsync("get", "pod", Pod, "-o", "jsonpath={.status.phase} {.spec.nodeName}");
            found = pod.Output.Trim().Split(' ');
            return found is ["Running", _] ? null : pod.Output + pod.Error;
        });
        return cluster.NodeOf(found[1]);
    }

    public Task ScaleAsync(int pods) => cluster.Kubectl.OutputAsync("scale", "statefulset", name, $"--replicas={pods}");

    /// <summary>Returns a field of the ReplicatedVolume, such as "status.term".</summary>
    public async Task<string> FieldAsync(string path) =>
        (await cluster.Kubectl.OutputAsync("-n", ClusterSettings.Namespace, "get", "rvol", volume, "-o", $"jsonpath={{.{path}}}")).Trim();

    public Task WaitProtectedAsync() =>
        Poll.UntilAsync($"{name} is Protected", async () => await FieldAsync("status.phase") is var now && now == "Protected" ? null : now);

    public Task WaitPrimaryLeavesAsync(Node node) => Poll.UntilAsync(
        $"the primary has left {node.Name}", async () => await FieldAsync("status.currentPrimary") == node.Name ? "not yet" : null);

    /// <summary>Returns when the kubelet reports the new capacity.</summary>
    public async Task GrowAsync(string size)
    {
        await cluster.Kubectl.OutputAsync(
            "patch", "pvc", name, "-p", $$"""{"spec": {"resources": {"requests": {"storage": "{{size}}"} } } }""");
        await Poll.UntilAsync(
            $"{name} has {size}",
            async () => await cluster.Kubectl.OutputAsync("get", "pvc", name, "-o", "jsonpath={.status.capacity.storage}") is var now
                && now.Trim() == size ? null : now,
            2 * Poll.StepTimeout); // The kubelet looks for a growth once a minute.
    }

    /// <summary>Fails unless the volume, its files, its mounts and its loop devices disappear from all nodes.</summary>
    public async ValueTask DisposeAsync()
    {
        await cluster.Kubectl.OutputAsync("delete", "--wait=false", "--ignore-not-found", "statefulset,pvc", name);
        if (uid.Length > 0)
        {
            await Poll.UntilAsync($"nothing is left of {name}", LeftoverAsync);
        }
    }

    private async Task<string?> LeftoverAsync()
    {
        string objects = await cluster.Kubectl.OutputAsync(
            "-n", ClusterSettings.Namespace, "get", "pv,rvol", volume, "--ignore-not-found", "-o", "name");
        if (objects.Trim().Length > 0)
        {
            return objects;
        }

        foreach (Node node in cluster.Nodes)
        {
            string found = await node.ShellAsync($"! test -d /var/lib/colo/default/{uid} || echo replica; cat /proc/1/mounts");
            if (found.StartsWith("replica", StringComparison.Ordinal))
            {
                return $"a replica on {node.Name}";
            }

            if (found.Contains("csi.colo.dev", StringComparison.Ordinal) || found.Contains(volume, StringComparison.Ordinal))
            {
                return $"a mount on {node.Name}";
            }
        }

        string loops = (await Tool.RunAsync("/sbin/losetup", "--list")).EnsureSuccess();
        return loops.Contains(volume, StringComparison.Ordinal) ? loops : null;
    }
}
