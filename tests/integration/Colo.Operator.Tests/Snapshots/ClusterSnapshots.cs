using System.Net;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Snapshots;

/// <summary>A user's commands for the snapshots and the volumes of a cluster.</summary>
internal sealed class ClusterSnapshots(ColoCluster cluster)
{
    private string Api => $"/apis/colo.dev/v1alpha1/namespaces/{cluster.Namespace}";

    private string Path => $"{Api}/{ReplicatedVolumeSnapshot.Plural}";

    public async Task CreateAsync(string name, SnapshotSpec spec, IReadOnlyDictionary<string, string>? annotations = null)
    {
        ReplicatedVolumeSnapshot snapshot =
            new() { Metadata = new() { Name = name, Namespace = cluster.Namespace, Annotations = annotations }, Spec = spec };
        await SendAsync(HttpMethod.Post, Path, JsonSerializer.SerializeToNode(snapshot, VolumeDocument.JsonOptions));
    }

    /// <summary>Waits until both copies hold the snapshot.</summary>
    public async Task<SnapshotStatus> TakeAsync(string name, string volume)
    {
        await CreateAsync(name, new() { Volume = volume });
        return await ProtectedAsync(name);
    }

    public Task<SnapshotStatus> ProtectedAsync(string name) => UntilAsync(
        name, status => status.Phase == SnapshotPhase.Ready && status.Conditions.All(condition => condition.Status == "True"));

    public Task<SnapshotStatus> ReasonAsync(string name, string reason) =>
        UntilAsync(name, status => status.Conditions.Any(condition => condition.Reason == reason));

    public async Task<SnapshotStatus> UntilAsync(string name, Func<SnapshotStatus, bool> holds)
    {
        SnapshotStatus? status = null;
        try
        {
            await Eventually.TrueAsync(
                async () => (status = (await GetAsync(name)).Status) is not null && holds(status), $"{name} has the expected status");
            return status!;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{VolumeDocument.ToJson(status)}", e);
        }
    }

    public async Task<ReplicatedVolumeSnapshot> GetAsync(string name) =>
        VolumeDocument.FromJson<ReplicatedVolumeSnapshot>($"{await SendAsync(HttpMethod.Get, $"{Path}/{name}")}");

    public async Task<string[]> NamesAsync() =>
        [.. (await SendAsync(HttpMethod.Get, Path))["items"]!.AsArray().Select(item => (string)item!["metadata"]!["name"]!)];

    public Task PatchAsync(string name, string patch) => SendAsync(HttpMethod.Patch, $"{Path}/{name}", Json(patch));

    public Task PatchVolumeAsync(string name, string patch) => SendAsync(HttpMethod.Patch, $"{Api}/replicatedvolumes/{name}", Json(patch));

    /// <summary>An empty name stands for all.</summary>
    public Task DeleteAsync(string name = "") => SendAsync(HttpMethod.Delete, $"{Path}/{name}".TrimEnd('/'));

    public Task DeleteVolumeAsync(string name = "") => SendAsync(HttpMethod.Delete, $"{Api}/replicatedvolumes/{name}".TrimEnd('/'));

    public Task GoneAsync(string name) => Eventually.TrueAsync(
        async () => (await cluster.Server.SendAsync(HttpMethod.Get, $"{Path}/{name}")).Code == HttpStatusCode.NotFound, $"{name} is gone");

    public async Task<string> RequestRevertAsync(string name, TimeSpan age = default, bool ofGroup = false)
    {
        string request = $"{DateTimeOffset.UtcNow - age:O}{(ofGroup ? " group" : "")}";
        await PatchAsync(name, $"{{'metadata': {{'annotations': {{'{ReplicatedVolumeSnapshot.RevertAnnotation}': '{request}'}}}}}}");
        return request;
    }

    public async Task<RevertStatus> AnswerAsync(string name, string request) =>
        (await UntilAsync(name, status => status.LastRevert?.RequestedAt == request)).LastRevert!;

    public async Task<RevertStatus> RevertAsync(string name, TimeSpan age = default) =>
        await AnswerAsync(name, await RequestRevertAsync(name, age));

    public async Task RestoreAsync(string snapshot, string volume, string size = "16Mi")
    {
        await cluster.CreateVolumeAsync(volume, $"size: {size}, source: {{snapshot: {snapshot}}}");
        await FilledAsync(volume);
    }

    public async Task FilledAsync(string volume)
    {
        await cluster.StatusIsAsync(volume, "recordFill.state", "Complete");
        await Eventually.TrueAsync(async () => await cluster.ConditionAsync(volume, "Ready") == "True", $"{volume} is Ready");
    }

    public Task VolumeSaysAsync(string volume, string text) => Eventually.TrueAsync(
        async () => (await cluster.VolumeAsync(volume))["status"]?.ToJsonString().Contains(text, StringComparison.Ordinal) == true,
        $"the status of {volume} says '{text}'");

    /// <summary>The number of snapshots that the agents hold for the volume.</summary>
    public async Task LayersAsync(string volume, int count)
    {
        JsonNode found = await cluster.VolumeAsync(volume);
        foreach (string role in (string[])["currentPrimary", "currentSecondary"])
        {
            Contracts.Agent.AgentClient agent = cluster.Agents[$"{found["status"]![role]}"].Client;
            await Eventually.TrueAsync(
                async () => (await agent.ListSnapshotsAsync(new() { Uid = $"{found["metadata"]!["uid"]}" })).Snapshots.Count == count,
                $"the {role} of {volume} has {count} snapshots");
        }
    }

    /// <summary>Runs commands of qemu-io, which may exit with 0 after a mismatch.</summary>
    public async Task GuestAsync(string volume, params IEnumerable<string> commands)
    {
        string uri = (await cluster.StatusAsync(volume, "endpoint.uri"))!;
        ToolResult result = await Tool.RunAsync("qemu-io", ["-f", "raw", .. commands.SelectMany(command => new[] { "-c", command }), uri]);
        result.EnsureSuccess().ShouldNotContain("failed");
    }

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;

    private async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode? body = null)
    {
        KubeAnswer answer = await cluster.Server.SendAsync(
            method, path, body, method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }
}
