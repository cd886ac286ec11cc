using System.Net;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Keepers;

/// <summary>
/// Deletes outdated keepers, one at a time. A node loses its devices if its agent and its keeper are down together, and Kubernetes cannot
/// order the updates of two DaemonSets. So a keeper goes only after the agent of its node is up to date and has agreed.
/// </summary>
internal sealed partial class KeeperRollout(IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<KeeperRollout> log)
    : IControllerSource, IReconciler, IDisposable
{
    private const string RevisionLabel = "controller-revision-hash";

    /// <summary>An agent's answer is one word.</summary>
    private const int MaxAnswerBytes = 1024;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(3);

    /// <summary>A keeper has no probe, so one that crashes is ready for a moment after each start.</summary>
    private static readonly TimeSpan MinReadyTime = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<V1DaemonSet> sets = new(api, Apps<V1DaemonSet>("daemonsets"), time);
    private readonly ResourceClient<V1ControllerRevision> revisions = new(api, Apps<V1ControllerRevision>("controllerrevisions"), time);
    private readonly ResourceClient<V1Pod> pods = new(api, ResourceTypes.Pods, time);

    private readonly HttpClient http = new(new SocketsHttpHandler { UseProxy = false, AllowAutoRedirect = false })
    {
        Timeout = AnswerTimeout,
        MaxResponseContentBufferSize = MaxAnswerBytes,
    };

    private string? logged;

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses("keeperrollout", this, RetryDelay)];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        try
        {
            LogIfNew(await ReplaceNextAsync(token));
            return ReconcileResult.After(Interval);
        }
        catch (ApiException e)
        {
            LogIfNew(e.Message);
            throw;
        }
    }

    public void Dispose() => http.Dispose();

    private void LogIfNew(string? obstacle)
    {
        if (obstacle is not null && obstacle != logged)
        {
            Waits(log, obstacle);
        }

        logged = obstacle;
    }

    /// <returns>The reason that no outdated keeper can be replaced now.</returns>
    private async Task<string?> ReplaceNextAsync(CancellationToken token)
    {
        V1DaemonSet set = (await sets.GetAsync(new(options.Namespace, options.KeeperDaemonSet), token)).Value;
        if ((set.Status.UpdatedNumberScheduled ?? 0) >= set.Status.DesiredNumberScheduled)
        {
            return null;
        }

        // An upgrade changes the agents first, so they are read last.
        if (await PodsOfAsync(set, token) is not { } keepers
            || await PodsOfAsync((await sets.GetAsync(new(options.Namespace, options.AgentDaemonSet), token)).Value, token) is not { } all)
        {
            return "Kubernetes has not processed the latest change of the DaemonSets";
        }

        // A keeper that does not run holds no device, and its agent would never agree.
        if (Array.Find(keepers, keeper => keeper is { IsCurrent: false, IsEnding: false, IsKeeperWaiting: true }) is { } broken)
        {
            await DeleteAsync(broken, token);
            return null;
        }

        // A template that does not start must cost only one node its keeper.
        DateTimeOffset provenBefore = time.GetUtcNow() - MinReadyTime;
        DaemonPod[] agents = [.. all.Where(agent => agent is { IsCurrent: true, ReadySince: not null })];
        ILookup<string, DaemonPod> byNode = keepers.Where(k => !k.IsEnding).ToLookup(k => k.Node, StringComparer.Ordinal);
        if (Array.Find(agents, agent => !byNode[agent.Node].Any(k => k.ReadySince < provenBefore || !k.IsCurrent)) is { } alone)
        {
            return $"the new keeper of {alone.Node} is not ready";
        }

        string obstacle = "the agents of their nodes are not up to date and ready";
        foreach ((DaemonPod agent, DaemonPod keeper) in agents.SelectMany(a => byNode[a.Node].Where(k => !k.IsCurrent), (a, k) => (a, k)))
        {
            if (await RefusalOfAsync(agent.Pod, token) is not { } refusal)
            {
                await DeleteAsync(keeper, token);
                return null;
            }

            obstacle = $"the agent of {agent.Node} {refusal}";
        }

        return obstacle;
    }

    private async Task DeleteAsync(DaemonPod keeper, CancellationToken token)
    {
        await pods.DeleteAsync(new(options.Namespace, keeper.Pod.Metadata.Name), keeper.Pod.Metadata.Uid, token);
        Replaces(log, keeper.Node);
    }

    /// <returns>Null while the current revision is unknown.</returns>
    private async Task<DaemonPod[]?> PodsOfAsync(V1DaemonSet set, CancellationToken token)
    {
        ListOptions selected = new()
        {
            IsTrusted = true,
            Namespace = options.Namespace,
            LabelSelector = string.Join(',', set.Spec.Selector.MatchLabels?.Select(label => $"{label.Key}={label.Value}") ?? []),
        };
        string? current = (await revisions.ListAsync(selected, token)).Items.Where(revision => IsOwned(revision.Metadata))
            .MaxBy(revision => revision.Value.Revision)?.Value.GetLabel(RevisionLabel);
        if (current is null || set.Status.ObservedGeneration != set.Metadata.Generation)
        {
            return null;
        }

        return
        [
            .. (await pods.ListAsync(selected, token)).Items.Where(pod => IsOwned(pod.Metadata))
                .Select(pod => new DaemonPod(pod.Value, pod.Value.GetLabel(RevisionLabel) == current)),
        ];

        bool IsOwned(V1ObjectMeta metadata) => metadata.OwnerReferences?.Any(owner => owner.Uid == set.Metadata.Uid) == true;
    }

    /// <summary>The pod's condition lags by seconds, and does not show whether the agent needs its keeper.</summary>
    private async Task<string?> RefusalOfAsync(V1Pod agent, CancellationToken token)
    {
        V1ContainerPort? port = agent.Spec.Containers.SelectMany(c => c.Ports ?? []).FirstOrDefault(p => p.Name == "metrics");
        if (port is null || !IPAddress.TryParse(agent.Status.PodIP, out IPAddress? address))
        {
            return "has no address or no port named metrics";
        }

        Uri ready = new($"http://{new IPEndPoint(address, port.ContainerPort)}/readyz");
        try
        {
            return (await http.GetByteArrayAsync(ready, token)).AsSpan().SequenceEqual("Healthy"u8)
                ? null
                : "is mounting a volume, or has one that does not reach its primary";
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException && !token.IsCancellationRequested)
        {
            return $"is not ready or not reachable at {ready}";
        }
    }

    private static ResourceType<T> Apps<T>(string plural) => new("apps", "v1", plural);

    [LoggerMessage(2810, LogLevel.Information, "deleted the outdated keeper of {Node}")]
    private static partial void Replaces(ILogger log, string node);

    [LoggerMessage(2811, LogLevel.Information, "outdated keepers are not replaced yet: {Reason}")]
    private static partial void Waits(ILogger log, string reason);

    private sealed record DaemonPod(V1Pod Pod, bool IsCurrent)
    {
        /// <summary>Until a pod of a DaemonSet is scheduled, only its affinity names its node.</summary>
        public string Node => Pod.Spec.NodeName
            ?? Pod.Spec.Affinity?.NodeAffinity?.RequiredDuringSchedulingIgnoredDuringExecution?.NodeSelectorTerms
                .SelectMany(term => term.MatchFields ?? []).SelectMany(match => match.Values).FirstOrDefault()
            ?? "";

        public bool IsEnding => Pod.Metadata.DeletionTimestamp is not null;

        public bool IsKeeperWaiting =>
            Pod.Spec.NodeName is null || Pod.Status?.ContainerStatuses?.Any(c => c is { Name: "keeper", State.Waiting: not null }) == true;

        public DateTimeOffset? ReadySince =>
            !IsEnding && Pod.Status?.Conditions?.FirstOrDefault(c => c is { Type: "Ready", Status: "True" }) is { } ready
                ? new DateTimeOffset(ready.LastTransitionTime ?? DateTime.UnixEpoch)
                : null;
    }
}
