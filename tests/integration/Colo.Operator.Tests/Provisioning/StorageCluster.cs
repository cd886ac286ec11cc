using System.Net;
using System.Text.Json.Nodes;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Provisioning;

/// <summary>
/// Two agents, one operator and Kubernetes' own volume controllers. It has its own API server, because a provisioner serves all
/// namespaces. Its tests run one after the other, so each may replace the operator.
/// </summary>
public sealed class StorageCluster : IAsyncLifetime
{
    public const string Namespace = "colo-system";
    public const string VolumesPath = $"/apis/colo.dev/v1alpha1/namespaces/{Namespace}/replicatedvolumes";
    public const string PersistentVolumesPath = "/api/v1/persistentvolumes";

    private readonly TempDirectory directory = new(onTmpfs: true);
    private KubeApiServer? server;
    private IAsyncDisposable? controllers;
    private ColoCluster? colo;
    private MortalOperator? running;

    /// <summary>Null if the running operator is set to crash, or if none runs.</summary>
    private bool? servesSocket;
    private int names;

    public ColoCluster Colo => colo ?? throw KubePrograms.Skip();

    public IReadOnlyList<string> Letters { get; init; } = ["a", "b"];

    public string Socket => directory.File("csi.sock");

    public async ValueTask InitializeAsync()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            return;
        }

        server = await KubeApiServer.StartAsync();
        controllers = await server.StartControllersAsync(
            "persistentvolume-binder-controller", "persistentvolume-protection-controller", "persistentvolumeclaim-protection-controller");
        await server.CreateAsync("/api/v1/namespaces", Namespace);
        colo = await ColoCluster.StartAsync(server, Namespace);
        foreach (string letter in Letters)
        {
            await Colo.HostNodeAsync(Hosted.Agent, letter, "--source-allow", "127.0.0.1/32");
        }

        await Colo.Admin.OutputAsync("apply", "-f", Path.Combine(Built.Repository, "crds", "colo.dev_imagesources.yaml"));
    }

    public string NewName() => $"test-{++names}";

    /// <summary>Starts an operator with the socket or with the built-in provisioner, unless such an operator runs.</summary>
    public async Task RunOperatorAsync(bool withSocket)
    {
        if (servesSocket != withSocket)
        {
            await ReplaceOperatorAsync(withSocket, _ => false);
            servesSocket = withSocket;
        }
    }

    /// <summary>Starts an operator that crashes after its first write whose "METHOD PATH" begins with this text.</summary>
    /// <returns>A function that waits for the crash.</returns>
    public async Task<Func<Task>> RunOperatorUntilAsync(bool withSocket, string write)
    {
        Task died = (await ReplaceOperatorAsync(withSocket, IsIt)).Mortality.Died;
        return () => Eventually.TrueAsync(() => died.IsCompleted, $"the operator sends {write}");

        // The operator writes the status of a volume at any time, so that write does not count.
        bool IsIt(string sent) => sent.StartsWith(write, StringComparison.Ordinal)
            && !(sent.Contains(VolumesPath, StringComparison.Ordinal) && sent.StartsWith(write + "/status", StringComparison.Ordinal));
    }

    /// <summary>Starts an operator whose cache keeps its first list of the claims.</summary>
    /// <param name="sent">Gets "METHOD PATH" of each request.</param>
    public Task RunOperatorWithOutdatedClaimsAsync(Action<string> sent) => ReplaceOperatorAsync(withSocket: false, _ => false, request =>
    {
        sent($"{request.Method} {request.RequestUri!.AbsolutePath}");
        return request.RequestUri.AbsolutePath == "/api/v1/persistentvolumeclaims"
            && request.RequestUri.Query.Contains("watch=", StringComparison.Ordinal);
    });

    public Task RunOperatorWithAsync(string flag) => ReplaceOperatorAsync(withSocket: false, _ => false, flags: [flag]);

    public async Task StopOperatorAsync()
    {
        await (running?.DisposeAsync() ?? ValueTask.CompletedTask);
        (running, servesSocket) = (null, null);
    }

    public async Task<JsonNode?> FindAsync(string path) =>
        await server!.SendAsync(HttpMethod.Get, path) is { Code: not HttpStatusCode.NotFound } answer ? BodyOf(answer) : null;

    public async Task<JsonNode> GetAsync(string path) => (await FindAsync(path)).ShouldNotBeNull(path);

    public async Task<JsonNode> CreateAsync(string collection, string json) =>
        BodyOf(await server!.SendAsync(HttpMethod.Post, collection, JsonNode.Parse(json)));

    public async Task PatchAsync(string path, string json) =>
        BodyOf(await server!.SendAsync(HttpMethod.Patch, path, JsonNode.Parse(json), "application/merge-patch+json"));

    public async Task DeleteAsync(string path) => BodyOf(await server!.SendAsync(HttpMethod.Delete, path));

    public Task GoneAsync(string path) => Eventually.TrueAsync(async () => await FindAsync(path) is null, $"{path} is gone");

    public async Task ShouldBeKeptAsync(string volume) =>
        (await GetAsync($"{VolumesPath}/{volume}"))["metadata"]!["deletionTimestamp"].ShouldBeNull();

    public async ValueTask DisposeAsync()
    {
        await StopOperatorAsync();
        foreach (IAsyncDisposable? part in new[] { colo, controllers, server })
        {
            await (part?.DisposeAsync() ?? ValueTask.CompletedTask);
        }

        directory.Dispose();
    }

    private async Task<MortalOperator> ReplaceOperatorAsync(
        bool withSocket, Func<string, bool> crashesAfter, Func<HttpRequestMessage, bool>? hangs = null, string[]? flags = null)
    {
        await StopOperatorAsync();
        string[] driver = withSocket ? ["--csi", $"--csi-socket={Socket}"] : ["--csi"];
        string[] arguments = [.. driver, $"--watch-namespaces={Namespace},default", .. flags ?? []];
        return running = await MortalOperator.StartAsync(Colo, steps: 1, crashesAfter, hangs: hangs, more: arguments);
    }

    private static JsonNode BodyOf(KubeAnswer answer) =>
        answer.IsSuccess ? answer.Body : throw new InvalidOperationException(answer.Body.ToJsonString());
}

[CollectionDefinition]
public sealed class SharedStorageCluster : ICollectionFixture<StorageCluster>;
