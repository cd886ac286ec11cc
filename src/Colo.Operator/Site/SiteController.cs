using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;
using Prometheus;

namespace Colo.Operator.Site;

/// <summary>
/// Confirms each shutdown of the site, and ends it when the power has returned or has not failed. The controllers of VMs, volumes and lost
/// nodes read <see cref="ClusterWatch.Site"/>.
/// </summary>
internal sealed class SiteController(
    IKubernetes api, ClusterWatch cluster, OperatorOptions options, CollectorRegistry registry, TimeProvider time,
    ILogger<SiteController> log) : IControllerSource, IReconciler
{
    /// <summary>A pass makes no API call unless a shutdown begins or ends.</summary>
    private static readonly TimeSpan PassInterval = TimeSpan.FromMilliseconds(500);

    private readonly ResourceClient<V1Lease> leases = new(api, ResourceTypes.Leases, time);

    private readonly Gauge isShutDown = Prometheus.Metrics.WithCustomRegistry(registry)
        .CreateGauge("colo_site_shut_down", "1 while the site is shut down. No VM boots, and no lost node causes a failover");

    /// <summary>By the UID of a Lease, since when it waits for nodes. It is not stored, so another outage begins the wait again.</summary>
    private Dictionary<string, long> waits = new(StringComparer.Ordinal);

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses("site", this, PassInterval)];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        IReadOnlyList<ActiveShutdown> shutdowns = cluster.Site.Shutdowns;
        isShutDown.Set(shutdowns.Count > 0 ? 1 : 0);
        waits = shutdowns.Where(shutdown => IsOver(shutdown.Request, time.GetUtcNow() - shutdown.StartTime, NodesOf(shutdown)))
            .Select(over => over.Lease.Uid)
            .ToDictionary(uid => uid, uid => waits.GetValueOrDefault(uid, time.GetTimestamp()), StringComparer.Ordinal);
        foreach (ActiveShutdown shutdown in shutdowns)
        {
            Resource<V1Lease> lease = shutdown.Lease;
            string[] missing = [.. NodesOf(shutdown).Where(node => !node.IsOnline).Select(node => node.Name)
                .Except(shutdown.Request.Offline, StringComparer.Ordinal)];
            if (waits.TryGetValue(lease.Uid, out long since)
                && (missing.Length == 0 || time.GetElapsedTime(since) >= shutdown.Request.WaitForNodes.Value))
            {
                if (await leases.DeleteAsync(lease.Key, lease.Uid, token))
                {
                    log.SiteStarts(missing.Length == 0 ? "none" : string.Join(", ", missing));
                }
            }
            else if (string.IsNullOrEmpty(lease.Value.Spec?.HolderIdentity))
            {
                JsonObject patch = new() { ["spec"] = new JsonObject { ["holderIdentity"] = options.Identity } };
                await leases.MergePatchAsync(lease.Key, patch, subresource: null, token);
                log.SiteShutsDown(shutdown.Request.Deadline);
            }
        }

        return ReconcileResult.After(PassInterval);
    }

    /// <summary>
    /// The power has returned if more nodes have booted again than still run from before. So one node that reboots early starts no VM on
    /// the battery, and one node on a larger battery keeps none off. A control plane that outlasts all nodes waits for the first one.
    /// </summary>
    internal static bool IsOver(SiteShutdown request, TimeSpan age, IReadOnlyCollection<SiteNode> nodes)
    {
        SiteNode[] online = [.. nodes.Where(node => node.IsOnline)];
        return online.Count(node => node.HasRebooted) * 2 > online.Length
            || (online.Length > 0 && age >= request.Deadline.Value + request.ResumeAfter.Value);
    }

    private SiteNode[] NodesOf(ActiveShutdown shutdown) =>
    [
        .. shutdown.Request.BootIds.Select(before => new SiteNode(
            before.Key,
            cluster.Agents.Describe(before.Key).Answers,
            cluster.Node(before.Key)?.Value.Status?.NodeInfo?.BootID is { Length: > 0 } now && now != before.Value)),
    ];
}

internal sealed record SiteNode(string Name, bool IsOnline, bool HasRebooted);

internal static partial class SiteLog
{
    [LoggerMessage(EventId = 2484, Level = LogLevel.Warning, Message = "The site shuts down within {Deadline}")]
    public static partial void SiteShutsDown(this ILogger log, Duration deadline);

    [LoggerMessage(EventId = 2485, Level = LogLevel.Information, Message = "The site's shutdown has ended. Missing nodes: {Missing}")]
    public static partial void SiteStarts(this ILogger log, string missing);
}
