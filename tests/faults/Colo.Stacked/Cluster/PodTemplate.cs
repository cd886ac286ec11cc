using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Stacked.Cluster;

/// <summary>Turns a pod of the chart into a command for a node. Each path of the container moves below the pod's folder.</summary>
internal sealed class PodTemplate(JsonNode spec, BuiltProgram program)
{
    /// <summary>These settings need a kubelet or the node's real mounts. Without the last, the logs are plain text.</summary>
    private static readonly string[] Omitted = ["--csi-", "COLO_AGENT_STATE_DIRECTORY", "COLO_AGENT_NODE_MOUNTS_FILE", "--log-format"];

    public BuiltProgram Program => program;

    public int HealthPort => (int)Items(Container["ports"]).Single(port => (string?)port["name"] == "metrics")["containerPort"]!;

    public int LivenessFailures => (int)Container["livenessProbe"]!["failureThreshold"]!;

    private JsonNode Container => spec["containers"]![0]!;

    /// <summary>Creates the Pod object and the pod's files.</summary>
    /// <returns>The command that runs the container.</returns>
    public async Task<IReadOnlyList<string>> PrepareAsync(Node node, Pod pod, Credentials credentials)
    {
        string root = pod.Root, kubeconfig = Path.Combine(root, "kubeconfig");
        Directory.CreateDirectory(root);
        await credentials.WritePodKubeconfigAsync(kubeconfig, await CreateWithTokenAsync(node, pod.Name));

        Dictionary<string, string> variables = Items(Container["env"]).ToDictionary(
            variable => (string)variable["name"]!,
            variable => (string?)variable["value"] ?? (string?)variable["valueFrom"]?["fieldRef"]?["fieldPath"] switch
            {
                "metadata.name" => pod.Name,
                "metadata.namespace" => Chart.Namespace,
                "spec.nodeName" => node.Name,
                "status.podIP" or "status.podIPs" => node.Address.ToString(),
                _ => throw new InvalidOperationException($"cannot emulate the variable {variable["name"]} of the chart"),
            });
        IEnumerable<string> arguments = Items(Container["args"]).Select(
            argument => variables.Aggregate((string)argument!, (text, variable) => text.Replace($"$({variable.Key})", variable.Value)));
        return
        [
            "env", .. program.Runtime is null ? [] : (string[])[$"DOTNET_ROOT={program.Runtime}"],
            .. Adapt(variables.Select(variable => $"{variable.Key}={variable.Value}")),
            program.Path, $"--kubeconfig={kubeconfig}", .. Adapt(arguments),
        ];

        IEnumerable<string> Adapt(IEnumerable<string> settings) => settings
            .Where(setting => !Omitted.Any(start => setting.StartsWith(start, StringComparison.Ordinal)))
            .Select(setting => setting.Replace("=/", $"={root}/"));
    }

    /// <summary>Like a kubelet, it waits until each Secret has the listed items.</summary>
    public async Task MountSecretsAsync(ApiServer api, string root)
    {
        foreach (JsonNode volume in Items(spec["volumes"]).Where(volume => volume["secret"] is not null))
        {
            JsonNode mount = Items(Container["volumeMounts"]).Single(mount => (string?)mount["name"] == (string?)volume["name"]);
            string folder = Directory.CreateDirectory(root + (string)mount["mountPath"]!).FullName;
            string path = $"/api/v1/namespaces/{Chart.Namespace}/secrets/{volume["secret"]!["secretName"]}";
            foreach (string key in Items(volume["secret"]!["items"]).Select(item => (string)item["key"]!))
            {
                string? content = null;
                await Eventually.TrueAsync(
                    async () => (content = (string?)(await api.GetAsync(path))["data"]![key]) is not null, $"{path} has {key}");
                await File.WriteAllBytesAsync(Path.Combine(folder, key), Convert.FromBase64String(content!));
            }
        }
    }

    /// <summary>The token is bound to the pod, because the admission policies and the signer need its node.</summary>
    private async Task<string> CreateWithTokenAsync(Node node, string pod)
    {
        string account = (string)spec["serviceAccountName"]!, scope = $"/api/v1/namespaces/{Chart.Namespace}";
        await node.Api.CreateAsync($"{scope}/pods", $$"""
            {"metadata": {"name": "{{pod}}"},
             "spec": {"nodeName": "{{node}}", "serviceAccountName": "{{account}}", "containers": [{"name": "main", "image": "none"}]} }
            """);
        JsonNode issued = await node.Api.SendAsync(HttpMethod.Post, $"{scope}/serviceaccounts/{account}/token", $$"""
            {"spec": {"expirationSeconds": 86400, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "{{pod}}"} } }
            """);
        return (string)issued["status"]!["token"]!;
    }

    private static IEnumerable<JsonNode> Items(JsonNode? array) => array!.AsArray().OfType<JsonNode>();
}
