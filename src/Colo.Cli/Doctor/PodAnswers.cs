using System.Collections.Concurrent;
using System.Text.Json;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>The facts that only the pods have, by pod name. All calls share one deadline, so silent nodes do not add up.</summary>
internal sealed class PodAnswers
{
    /// <summary>Keeps the number of connections linear in the number of nodes.</summary>
    internal const int MaxPeers = 16;

    private const int ParallelPods = 64;

    /// <summary>Enough for an exception with its stack.</summary>
    private const int CrashLines = 40;

    public ConcurrentDictionary<string, Reading<Finding[]>> NodeFindings { get; } = new(StringComparer.Ordinal);

    public ConcurrentDictionary<string, Reading<string>> OperatorMetrics { get; } = new(StringComparer.Ordinal);

    public ConcurrentDictionary<string, Reading<string>> CrashLogs { get; } = new(StringComparer.Ordinal);

    public static async Task<PodAnswers> CollectAsync(ClusterConnection cluster, InstalledObjects installation, CancellationToken token)
    {
        PodAnswers answers = new();
        PodAccess access = new(cluster);
        V1Pod[] pods = [.. (installation.Pods.OrNull ?? []).Where(p => Workloads.IsOfChart(p.Metadata) && !installation.IsOnDeadNode(p))];
        HashSet<string?> running = new(pods.Where(RunsAgent).Select(pod => pod.Node()), StringComparer.Ordinal);
        string[] peers =
        [
            .. (installation.Leases.OrNull ?? []).Where(lease => lease.Is(Workloads.Agent) && running.Contains(lease.Spec?.HolderIdentity))
                .Select(lease => $"{lease.Spec.HolderIdentity}={lease.GetAnnotation("colo.dev/replication-address")}"),
        ];
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(cluster.Timeout);
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = ParallelPods, CancellationToken = token };
        await Parallel.ForEachAsync(pods, parallel, async (pod, _) =>
        {
            if (PodDiagnosis.Crashed(pod) is { } crashed)
            {
                answers.CrashLogs[pod.Name()] = await Reading.OfAsync(
                    () => access.LogAsync(pod, crashed.Name, crashed.State?.Terminated is null, CrashLines, limit.Token), token);
            }

            if (RunsAgent(pod))
            {
                answers.NodeFindings[pod.Name()] = await Reading.OfAsync(() => CheckNodeAsync(access, pod, peers, limit.Token), token);
            }
            else if (pod.Is(Workloads.Operator) && pod.IsReady() && pod.Spec.Flag("--tls-certificate-file").Any())
            {
                answers.OperatorMetrics[pod.Name()] = await Reading.OfAsync(() => access.MetricsAsync(pod, limit.Token), token);
            }
        });
        return answers;
    }

    /// <summary>Spreads the peers over the list, because nodes with similar names often share a zone and its firewall.</summary>
    internal static IEnumerable<string> PeersOf(string node, string[] all)
    {
        int own = Array.FindIndex(all, peer => peer.StartsWith(node + "=", StringComparison.Ordinal));
        string[] others = [.. all.Skip(own + 1), .. all.Take(own)];
        int count = Math.Min(MaxPeers, others.Length);
        return Enumerable.Range(0, count).Select(i => others[i * others.Length / count]);
    }

    private static bool RunsAgent(V1Pod pod) =>
        pod.Is(Workloads.Agent) && pod.Containers().Any(c => c is { Name: Workloads.Agent, State.Running: not null });

    private static async Task<Finding[]> CheckNodeAsync(PodAccess access, V1Pod pod, string[] peers, CancellationToken token)
    {
        string[] command = ["dotnet", "/app/colo-agent.dll", AgentChecks.Verb, "1", .. PeersOf(pod.Spec.NodeName, peers)];
        (string output, string error) = await access.ExecAsync(pod, Workloads.Agent, command, token);
        try
        {
            return VolumeDocument.FromJson<Finding[]>(output);
        }
        catch (JsonException)
        {
            throw new NotCheckedException($"The agent's check failed. {error}", "Read the agent's log.");
        }
    }
}
