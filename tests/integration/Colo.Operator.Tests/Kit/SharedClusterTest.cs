using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Kit;

/// <summary>
/// A test that needs only two agents and an operator with default settings. These tests run one at a time, and each hands its cluster to
/// the next. The names of their volumes differ, because Events outlive a volume.
/// </summary>
[Collection(typeof(SharedCluster))]
public abstract class SharedClusterTest : ClusterTest
{
    private readonly KeptCluster kept;

    protected SharedClusterTest(KubeApiServerFixture kube, KeptCluster kept)
        : base(kube) => (this.kept, VolumeName) = (kept, kept.NewVolumeName());

    protected OperatorProcess Operator => kept.Operator!;

    public override async ValueTask InitializeAsync()
    {
        if (kept.Cluster is null)
        {
            await base.InitializeAsync();
            (kept.Cluster, kept.Operator) = (Cluster, Cluster.StartOperator());
        }

        Cluster = kept.Cluster;
    }

    public override async ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        Say($"---- operator\n{Operator.Log}");
        try
        {
            await ResetAsync();
            Operator.Log.ShouldShowNoBug();
        }
        catch
        {
            // The next test starts a new cluster.
            await kept.DisposeAsync();
            throw;
        }
    }

    private async Task ResetAsync()
    {
        foreach (AgentUnderTest agent in Cluster.Agents.Values)
        {
            Say($"---- {agent.Node}\n{agent.Log}");
            await (agent.HasExited ? agent.StartAsync() : Task.CompletedTask);
            JsonNode uncordon = JsonNode.Parse("""{"spec": {"unschedulable": false}}""")!;
            await Cluster.Server.SendAsync(HttpMethod.Patch, $"/api/v1/nodes/{agent.Node}", uncordon, "application/merge-patch+json");
        }

        string volumes = $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/replicatedvolumes";
        await Cluster.Server.SendAsync(HttpMethod.Delete, volumes);
        await Eventually.TrueAsync(
            async () => (await Cluster.Server.SendAsync(HttpMethod.Get, volumes)).Body["items"]!.AsArray().Count == 0,
            "the volumes of the test are deleted");
    }
}

public sealed class KeptCluster : IAsyncDisposable
{
    private int volumes;

    public ColoCluster? Cluster { get; set; }

    public OperatorProcess? Operator { get; set; }

    public string NewVolumeName() => $"v{++volumes}";

    public async ValueTask DisposeAsync()
    {
        await (Operator?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (Cluster?.DisposeAsync() ?? ValueTask.CompletedTask);
        (Cluster, Operator) = (null, null);
    }
}

[CollectionDefinition]
public sealed class SharedCluster : ICollectionFixture<KeptCluster>;
