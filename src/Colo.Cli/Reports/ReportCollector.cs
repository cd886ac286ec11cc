using System.Text;
using System.Text.Json.Nodes;
using Colo.Cli.Doctor;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Reports;

/// <summary>Fills a report, with the most useful parts first. It never requests a Secret or a ConfigMap.</summary>
internal sealed class ReportCollector(ClusterConnection cluster, InstalledObjects installation, ReportArchive archive, int logLines)
{
    private const int ParallelPods = 16;
    private const int PageSize = 250;

    /// <summary>Holds about 5,000 volumes, and leaves room for the other parts.</summary>
    private const int MaxListCharacters = 20 << 20;

    /// <summary>The time for all parts, as a multiple of the time for one request.</summary>
    private const int TimeoutsInAll = 10;

    private readonly PodAccess access = new(cluster);

    private sealed record Source(string Group, string Plural, ListOptions? Options = null, Func<Resource<JsonObject>, bool>? Keeps = null)
    {
        public string Name { get; init; } = $"resources/{Plural}.yaml";
    }

    public async Task CollectAsync(CancellationToken token)
    {
        Diagnosis diagnosis = await Diagnosis.OfAsync(cluster, installation, token);
        archive.Add("about.txt", $"{DateTime.UtcNow:u}\ncoloctl {BuildVersion.Full}\nKubernetes {installation.KubernetesVersion}\n");
        archive.Add("doctor.txt", DiagnosisText.Of(diagnosis, wide: true));
        archive.Add("doctor.json", VolumeDocument.ToJson(diagnosis));

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter((int)Math.Min(int.MaxValue, cluster.Timeout.TotalMilliseconds * TimeoutsInAll));
        foreach (Source source in Sources())
        {
            await AddAsync(source.Name, () => ListAsync(source, limit.Token), token);
        }

        if (installation.Pods.OrNull is not { } all)
        {
            archive.AddMissing("pods", "The operator's pods were not found or could not be listed. See doctor.txt.");
            return;
        }

        IEnumerable<V1Pod> pods = all.Where(pod => IsOurs(pod.Metadata))
            .OrderBy(pod => (!pod.Is(Workloads.Operator), pod.IsReady(), -pod.Containers().Sum(c => c.RestartCount)));
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = ParallelPods, CancellationToken = token };
        await Parallel.ForEachAsync(pods, parallel, async (pod, _) =>
        {
            foreach ((string name, Func<Task<string>> read) in PartsOf(pod, limit.Token))
            {
                await AddAsync(
                    $"pods/{pod.Name()}/{name}",
                    async () => installation.IsOnDeadNode(pod) ? throw NodeChecks.DeadNode : Redaction.OfText(await read()),
                    token);
            }
        });
    }

    private IEnumerable<Source> Sources()
    {
        foreach (string plural in (string[])["replicatedvolumes", "protectedvirtualmachines", "imagesources", ColoNode.Plural])
        {
            yield return new(ReplicatedVolume.Group, plural);
        }

        yield return new(ReplicatedVolume.Group, ReplicatedVolumeSnapshot.Plural);
        yield return new(ReplicatedVolume.Group, SnapshotSchedule.Plural);
        yield return new(ReplicatedVolume.Group, Standby.Plural);
        if (installation.Namespace is { } space)
        {
            ListOptions inside = new() { Namespace = space };
            yield return new("apps", "deployments", inside, r => IsOurs(r.Metadata));
            yield return new("apps", "daemonsets", inside, r => IsOurs(r.Metadata));
            yield return new("", "pods", inside, r => IsOurs(r.Metadata));
            yield return new("", "services", inside, r => IsOurs(r.Metadata));
            yield return new("policy", "poddisruptionbudgets", inside, r => IsOurs(r.Metadata));
            yield return new("networking.k8s.io", "networkpolicies", inside);
            yield return new("coordination.k8s.io", "leases", inside);
            yield return new("", "events", inside) { Name = "events/installation.yaml" };
        }

        // Each list is read before the next source is requested, so these sets are complete when they are used.
        HashSet<string?> classes = [], volumes = [], claims = [];
        yield return new("", "nodes");
        yield return new(InstalledObjects.Storage, "csinodes");
        yield return new(InstalledObjects.Storage, "csidrivers", Keeps: r => r.Key.Name == Claims.Driver);
        yield return new(InstalledObjects.Storage, "storageclasses", Keeps: r =>
            (string?)r.Value["provisioner"] == Claims.Driver && classes.Add(r.Key.Name));
        yield return new("", "persistentvolumes", Keeps: r =>
            (string?)r.Value["spec"]?["csi"]?["driver"] == Claims.Driver && volumes.Add(r.Key.Name));
        yield return new("", "persistentvolumeclaims", Keeps: r =>
            (classes.Contains((string?)r.Value["spec"]?["storageClassName"]) || volumes.Contains((string?)r.Value["spec"]?["volumeName"]))
            && claims.Add(r.Uid));
        yield return Events("volumes-and-vms", $"involvedObject.apiVersion={ReplicatedVolume.GroupVersion}");
        yield return Events("nodes", "involvedObject.kind=Node");
        yield return Events(
            "claims", "involvedObject.kind=PersistentVolumeClaim", r => claims.Contains((string?)r.Value["involvedObject"]?["uid"]));
        yield return Events(
            "mounts", "involvedObject.kind=Pod,type=Warning", r => volumes.Overlaps(((string?)r.Value["message"] ?? "").Split('"')));
    }

    private static Source Events(string name, string fields, Func<Resource<JsonObject>, bool>? keeps = null) =>
        new("", "events", new() { FieldSelector = fields }, keeps) { Name = $"events/{name}.yaml" };

    /// <summary>Includes what the operator creates, such as the pods of VMs.</summary>
    private static bool IsOurs(V1ObjectMeta metadata) => Workloads.IsOfChart(metadata)
        || metadata.Labels?.Keys.Any(key => key.StartsWith(ReplicatedVolume.Group + "/", StringComparison.Ordinal)) == true;

    private async Task<string> ListAsync(Source source, CancellationToken token)
    {
        string version = source.Group == ReplicatedVolume.Group ? ReplicatedVolume.Version : "v1";
        ResourceClient<JsonObject> client = cluster.Of<JsonObject>(new(source.Group, version, source.Plural));
        StringBuilder text = new();
        await foreach (Resource<JsonObject> item in client.EnumerateAsync(source.Options ?? new(), PageSize, token))
        {
            if (text.Length > MaxListCharacters)
            {
                archive.AddMissing(source.Name, $"The list is too long. It ends before {item.Key}.");
                break;
            }

            if (source.Keeps?.Invoke(item) != false)
            {
                // A Node lists the images of all its workloads.
                (item.Value["status"] as JsonObject)?.Remove("images");
                text.Append("---\n").Append(VolumeDocument.ToYaml(Redaction.OfObject(item.Value)));
            }
        }

        return text.ToString();
    }

    private IEnumerable<(string Name, Func<Task<string>> Read)> PartsOf(V1Pod pod, CancellationToken token)
    {
        foreach (V1ContainerStatus container in pod.Containers().Concat(pod.Status?.InitContainerStatuses ?? []))
        {
            yield return ($"{container.Name}.log", () => access.LogAsync(pod, container.Name, previous: false, logLines, token));
            if (container.LastState?.Terminated is not null)
            {
                yield return (
                    $"{container.Name}.previous.log", () => access.LogAsync(pod, container.Name, previous: true, logLines, token));
            }
        }

        if (pod.Is(Workloads.Agent) || pod.Is(Workloads.Operator))
        {
            yield return ("metrics.txt", () => access.MetricsAsync(pod, token));
        }
    }

    private async Task AddAsync(string name, Func<Task<string>> read, CancellationToken token)
    {
        try
        {
            archive.Add(name, await read());
        }
        catch (Exception e) when (e is ApiException or NotCheckedException)
        {
            archive.AddMissing(name, e.Message);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            archive.AddMissing(name, "The report has reached its time limit. Raise --timeout.");
        }
    }
}
