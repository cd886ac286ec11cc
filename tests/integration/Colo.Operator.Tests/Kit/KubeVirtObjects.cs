using System.Text.Json.Nodes;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Kit;

/// <summary>Pods with the names, owners and kinds of volumes that KubeVirt 1.8 gives them.</summary>
internal sealed record KubeVirtObjects(ColoCluster Cluster, string Node, string Namespace)
{
    /// <summary>Creates virt-launcher-VM-SUFFIX, and hp-volume-VM if a claim is hotplugged.</summary>
    /// <param name="claim">Null: the VM boots from a container disk.</param>
    public async Task LaunchAsync(string vm, string? claim, string? hotplugged = null, string suffix = "a", string phase = "Running")
    {
        string name = $"virt-launcher-{vm}-{suffix}";
        string uid = await CreateAsync(name, Owner("kubevirt.io/v1", "VirtualMachineInstance", vm, $"uid-{vm}"), claim, phase);
        if (hotplugged is not null)
        {
            await CreateAsync($"hp-volume-{vm}", Owner("v1", "Pod", name, uid), hotplugged, phase);
        }
    }

    private static string Owner(string version, string kind, string name, string uid) =>
        $$"""{"apiVersion": "{{version}}", "kind": "{{kind}}", "name": "{{name}}", "uid": "{{uid}}", "controller": true}""";

    private async Task<string> CreateAsync(string name, string owner, string? claim, string phase)
    {
        string pods = $"/api/v1/namespaces/{Namespace}/pods";
        string disk = claim is null ? "" : $$""", {"name": "disk", "persistentVolumeClaim": {"claimName": "{{claim}}"} }""";
        await Cluster.CreateAsync(
            pods,
            $$"""
            {"metadata": {"name": "{{name}}", "ownerReferences": [{{owner}}]},
             "spec": {"nodeName": "{{Node}}", "serviceAccountName": "colo-agent", "automountServiceAccountToken": false,
              "restartPolicy": "Never", "containers": [{"name": "compute", "image": "none"}],
              "volumes": [{"name": "hotplug-disks", "emptyDir": {} }{{disk}}]} }
            """);
        JsonObject status = new() { ["status"] = new JsonObject { ["phase"] = phase } };
        KubeAnswer pod = await Cluster.Server.SendAsync(HttpMethod.Patch, $"{pods}/{name}/status", status, "application/merge-patch+json");
        return (string)pod.Body["metadata"]!["uid"]!;
    }
}
