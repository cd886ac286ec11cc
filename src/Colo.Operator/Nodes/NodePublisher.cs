using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Nodes;

/// <summary>Keeps one ColoNode for each agent's Lease, and answers the requests in them. Without the CRD it only waits.</summary>
internal sealed class NodePublisher(
    IKubernetes api,
    ClusterWatch cluster,
    NodeDescriber describer,
    Orphans orphans,
    EventRecorder events,
    OperatorOptions options,
    TimeProvider time,
    ILogger<NodePublisher> log) : IControllerSource, IReconciler
{
    /// <summary>A slow agent occupies a worker for seconds.</summary>
    private const int Workers = 16;

    /// <summary>Limits the writes while many volumes change. A request is answered at once.</summary>
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    private static readonly ResourceType<ColoNode> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ColoNode.Plural, VolumeDocument.JsonOptions) { Kind = ColoNode.KindName };

    private readonly ResourceClient<ColoNode> objects = new(api, Type, time);
    private readonly Informer<ColoNode> published = new(api, Type, new() { Namespace = options.Namespace, IsTrusted = true }, time, log);

    /// <summary>A request names this ID. So one that waited for an operator, or comes from a backup, is never carried out.</summary>
    private readonly string leader = Guid.NewGuid().ToString("N");

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("colonode", this)
        {
            Workers = Workers,
            Watches =
            [
                KeySources.Changes(published, change => change.New is null or { Value.Request: not null }),
                FollowVolumesAsync,
                KeySources.Every(Interval, time, AllKeys),
            ],
            Synced = published.Synced,
            Retries = new() { MaxDelay = Interval },
        },
    ];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        try
        {
            if (cluster.Agents.Nodes.Contains(key.Name, StringComparer.Ordinal))
            {
                await PublishAsync(key, token);
            }
            else
            {
                await objects.DeleteAsync(key, uid: null, token);
                orphans.Forget(key.Name);
            }
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.AlreadyExists)
        {
            // The cache lags. The next round has the newer object.
        }
        catch (ApiException e)
        {
            log.NodeNotPublished(key.Name, e.Message);
            throw;
        }

        return ReconcileResult.Done;
    }

    /// <summary>
    /// The CRDs are protected from the first volume on, and can be deleted right after the last. So is the release, with a node's pods.
    /// </summary>
    private async Task FollowVolumesAsync(WorkQueue queue, CancellationToken token)
    {
        cluster.VolumeChanged += OnVolume;
        using Subscription subscription = new(() => cluster.VolumeChanged -= OnVolume);
        await Task.Delay(Timeout.Infinite, token);

        void OnVolume(ResourceChange<ReplicatedVolume> change)
        {
            IList<string> before = change.Old?.Metadata.Finalizers ?? [], now = change.New?.Metadata.Finalizers ?? [];
            HashSet<string> changed = new(before, StringComparer.Ordinal);
            changed.SymmetricExceptWith(now);
            foreach (Resource<ColoNode> node in changed.Count == 0 ? [] : published.List())
            {
                if (changed.Contains(node.Value.Status.Finalizer) && IsOutdated(node))
                {
                    queue.Add(node.Key);
                }
            }

            if (change.New?.Value.Status is { } status && status.Consumers?.Count != change.Old?.Value.Status?.Consumers?.Count
                && published.Get(new(options.Namespace, status.CurrentPrimary)) is { } primary
                && (primary.Value.Status.InUse.Count == 0) != (describer.UsersOn(primary.Key.Name).Length == 0))
            {
                queue.Add(primary.Key);
            }
        }
    }

    private bool IsOutdated(Resource<ColoNode> node) => node.Value.Status.HasVolumes != describer.HasVolumes(node.Key.Name);

    private IEnumerable<ObjectKey> AllKeys() =>
        cluster.Agents.Nodes.Select(node => new ObjectKey(options.Namespace, node)).Concat(published.List().Select(node => node.Key));

    private async Task PublishAsync(ObjectKey key, CancellationToken token)
    {
        ColoNode? before = published.Get(key)?.Value;
        ColoNode node = before ?? new() { Metadata = new() { Name = key.Name, Namespace = key.Namespace } };
        NodeAnswer? answer = node.Request is { } request ? await AnswerAsync(key, request, token) : node.Status.Answer;
        ColoNodeStatus status = await describer.DescribeAsync(key.Name, node.Status, token);
        JsonNode document = ToJson(node with { Request = null, Status = status with { Leader = leader, Answer = answer } });
        if (before is null)
        {
            await objects.CreateAsync(key.Namespace, document, token);
        }
        else if (!JsonNode.DeepEquals(document, ToJson(before)))
        {
            await objects.ReplaceAsync(key, document, subresource: null, token);
        }

        ReportRepairs(key.Name, node.Status, status);
    }

    private void ReportRepairs(string name, ColoNodeStatus before, ColoNodeStatus now)
    {
        foreach (NodePool pool in now.Pools)
        {
            long known = before.Pools.FirstOrDefault(old => old.Name == pool.Name)?.RepairedBlocks ?? 0;
            if (pool.RepairedBlocks > known && cluster.Node(name) is { } node)
            {
                events.Record(
                    ResourceTypes.Nodes.ReferenceTo(node), EventType.Warning, VolumeEvent.BlocksRepaired,
                    $"Damaged blocks that were repaired in the pool {pool.Name} so far: {pool.RepairedBlocks}. Its disk may be failing");
            }
        }
    }

    private async Task<NodeAnswer> AnswerAsync(ObjectKey key, NodeRequest request, CancellationToken token)
    {
        // Another node may know the name that a damaged copy has lost.
        await describer.PrefetchAsync(cluster.Agents.Nodes, token);
        List<OrphanRefusal> refusals = [];
        foreach (string uid in request.DeleteOrphans)
        {
            string? reason = request.Leader != leader ? "the request was for a former operator. Repeat it"
                : (await objects.GetAsync(key, token)).Value.Request?.Id != request.Id ? "the request was withdrawn"
                : await orphans.DeleteAsync(key.Name, uid, token);
            if (reason is not null)
            {
                refusals.Add(new(uid, reason));
            }
        }

        orphans.Expire(key.Name);
        return new(request.Id, refusals);
    }

    private static JsonNode ToJson(ColoNode node) => JsonSerializer.SerializeToNode(node, VolumeDocument.JsonOptions)!;
}
