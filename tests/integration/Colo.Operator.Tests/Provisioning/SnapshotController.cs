using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Provisioning;

/// <summary>
/// Kubernetes' common snapshot-controller and its CRDs, if COLO_SNAPSHOTTER names their folder. Otherwise it is a stand-in that binds
/// snapshots to contents, copies their status and deletes contents. The stand-in creates no members for a group.
/// </summary>
internal sealed class SnapshotController : IAsyncDisposable
{
    public const string Api = "/apis/snapshot.storage.k8s.io/v1";
    public const string GroupApi = "/apis/groupsnapshot.storage.k8s.io/v1";

    private static readonly string? Folder = Environment.GetEnvironmentVariable("COLO_SNAPSHOTTER");
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    private readonly StorageCluster cluster;
    private readonly CancellationTokenSource end = new();
    private readonly RunningTool? real;
    private readonly Task standIn = Task.CompletedTask;

    private SnapshotController(StorageCluster cluster)
    {
        this.cluster = cluster;
        if (IsReal)
        {
            real = RunningTool.Start(
                Path.Combine(Folder!, "snapshot-controller"),
                [$"--kubeconfig={cluster.Colo.Server.AdminKubeconfig}", "--feature-gates=CSIVolumeGroupSnapshot=true"]);
        }
        else
        {
            standIn = RunAsync();
        }
    }

    public static bool IsReal => !string.IsNullOrEmpty(Folder);

    public static async Task<SnapshotController> StartAsync(StorageCluster cluster)
    {
        if (await cluster.FindAsync("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/snapshotschedules.colo.dev") is null)
        {
            await InstallAsync(cluster);
        }

        return new(cluster);
    }

    public async ValueTask DisposeAsync()
    {
        await end.CancelAsync();
        await standIn;
        await (real?.DisposeAsync() ?? ValueTask.CompletedTask);
        end.Dispose();
    }

    private static async Task InstallAsync(StorageCluster cluster)
    {
        Kubectl admin = cluster.Colo.Admin;
        string schedules = await File.ReadAllTextAsync(Path.Combine(Built.Repository, "crds", "colo.dev_snapshotschedules.yaml"));
        IEnumerable<string> standard = IsReal
            ? Directory.GetFiles(Path.Combine(Folder!, "crds"), "*.storage.k8s.io_*.yaml").Select(File.ReadAllText)
            : [.. Definitions("snapshot", "VolumeSnapshot"), .. Definitions("groupsnapshot", "VolumeGroupSnapshot")];
        await admin.ApplyAsync(string.Join("\n---\n", standard.Prepend(schedules)), "--server-side", "--validate=false");
        await admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s");
    }

    public static IEnumerable<string> Definitions(string group, string kind) =>
        from part in new[] { (Kind: "", Plural: "s"), (Kind: "Content", Plural: "contents"), (Kind: "Class", Plural: "classes") }
        let plural = kind.ToLowerInvariant() + part.Plural
        select $$"""
            apiVersion: apiextensions.k8s.io/v1
            kind: CustomResourceDefinition
            metadata:
              name: {{plural}}.{{group}}.storage.k8s.io
              annotations: {api-approved.kubernetes.io: "unapproved, a stand-in for tests"}
            spec:
              group: {{group}}.storage.k8s.io
              names: {kind: {{kind + part.Kind}}, plural: {{plural}} }
              scope: {{(part.Kind.Length == 0 ? "Namespaced" : "Cluster")}}
              versions:
                - name: v1
                  served: true
                  storage: true
                  subresources: {status: {} }
                  schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true} }
            """;

    private async Task RunAsync()
    {
        using PeriodicTimer timer = new(PollInterval);
        while (await timer.WaitForNextTickAsync() && !end.IsCancellationRequested)
        {
            await SyncAsync(Api, "snapshot", "VolumeSnapshot");
            await SyncAsync(GroupApi, "groupsnapshot", "VolumeGroupSnapshot");
        }
    }

    /// <summary>A write that fails is repeated in the next round.</summary>
    private async Task SyncAsync(string api, string group, string kind)
    {
        (string lower, string field) = (kind.ToLowerInvariant(), "v" + kind[1..]);
        string prefix = $"{group}.storage.kubernetes.io/{lower}";
        JsonNode[] contents = await ListAsync($"{api}/{lower}contents"), snapshots = await ListAsync($"{api}/{lower}s");
        foreach (JsonNode content in contents)
        {
            (string path, JsonNode owner) = ($"{api}/{lower}contents/{content["metadata"]!["name"]}", content["spec"]![field + "Ref"]!);
            JsonNode? snapshot = snapshots.FirstOrDefault(s => Text(s, "name") == $"{owner["name"]}"
                && Text(s, "namespace") == $"{owner["namespace"]}" && (owner["uid"] is null || Text(s, "uid") == $"{owner["uid"]}"));
            if (snapshot is null && owner["uid"] is not null && content["metadata"]!["annotations"]?[prefix + "-being-deleted"] is null)
            {
                await PatchAsync(path, $$"""{"metadata": {"annotations": {"{{prefix}}-being-deleted": "yes"} } }""");
                if ((string?)content["spec"]!["deletionPolicy"] == "Delete")
                {
                    await cluster.Colo.Server.SendAsync(HttpMethod.Delete, path);
                }
            }
            else if (snapshot is not null && owner["uid"] is null)
            {
                await PatchAsync(
                    path,
                    $$"""
                    {"metadata": {"finalizers": ["{{prefix}}content-bound-protection"]},
                     "spec": {"{{field}}Ref": {"uid": "{{Text(snapshot, "uid")}}"} } }
                    """);
            }
            else if (snapshot is not null)
            {
                JsonObject status = new()
                {
                    [$"bound{kind}ContentName"] = Text(content, "name"),
                    ["readyToUse"] = (bool?)content["status"]?["readyToUse"] ?? false,
                    ["creationTime"] = content["status"]?["creationTime"] is null ? null : Text(content, "creationTimestamp"),
                    ["error"] = content["status"]?["error"]?.DeepClone(),
                };
                if (status.Any(wanted => !JsonNode.DeepEquals(wanted.Value, snapshot["status"]?[wanted.Key])))
                {
                    await PatchAsync(
                        $"{api}/namespaces/{owner["namespace"]}/{lower}s/{owner["name"]}/status", $$"""{"status": {{status}} }""");
                }
            }
        }

        foreach (JsonNode snapshot in snapshots.Where(s => s["status"] is null && s["spec"]!["source"]![field + "ContentName"] is null))
        {
            JsonNode source = snapshot["spec"]!["source"]!;
            string space = Text(snapshot, "namespace"), className = $"{snapshot["spec"]![field + "ClassName"]}";
            string query = source["selector"] is { } selector
                ? "labelSelector=" + string.Join(',', selector["matchLabels"]!.AsObject().Select(label => $"{label.Key}%3D{label.Value}"))
                : $"fieldSelector=metadata.name%3D{source["persistentVolumeClaimName"]}";
            JsonNode[] claims = await ListAsync($"/api/v1/namespaces/{space}/persistentvolumeclaims?{query}");
            if (claims.Length == 0 || await cluster.FindAsync($"{api}/{lower}classes/{className}") is not { } snapshotClass)
            {
                continue;
            }

            string handles = string.Join(", ", claims.Select(claim => claim["spec"]!["volumeName"]!.ToJsonString()));
            string origin = source["selector"] is null
                ? $$""" "source": {"volumeHandle": {{handles}} }, "sourceVolumeMode": "{{claims[0]["spec"]!["volumeMode"]}}" """
                : $$""" "source": {"volumeHandles": [{{handles}}]} """;
            await cluster.Colo.Server.SendAsync(HttpMethod.Post, $"{api}/{lower}contents", JsonNode.Parse($$"""
                {"apiVersion": "{{snapshot["apiVersion"]}}", "kind": "{{kind}}Content",
                 "metadata": {"name": "content-{{Text(snapshot, "uid")}}", "finalizers": ["{{prefix}}content-bound-protection"]},
                 "spec": {"driver": "{{snapshotClass["driver"]}}", "deletionPolicy": "{{snapshotClass["deletionPolicy"]}}", {{origin}},
                          "{{field}}ClassName": "{{className}}",
                          "{{field}}Ref": {"namespace": "{{space}}", "name": "{{Text(snapshot, "name")}}",
                                          "uid": "{{Text(snapshot, "uid")}}"}
                 } }
                """));
        }
    }

    private static string Text(JsonNode resource, string field) => (string)resource["metadata"]![field]!;

    private async Task<JsonNode[]> ListAsync(string path) => [.. (await cluster.GetAsync(path))["items"]!.AsArray().OfType<JsonNode>()];

    private Task<KubeAnswer> PatchAsync(string path, string json) =>
        cluster.Colo.Server.SendAsync(HttpMethod.Patch, path, JsonNode.Parse(json), "application/merge-patch+json");
}
