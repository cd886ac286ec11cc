using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Cluster;

internal sealed record ClusterEvent(
    DateTimeOffset Time, DateTimeOffset First, int Count, string Type, string Namespace, string Volume, string VolumeUid, string Reason,
    string Message);

internal static class VolumeEventReader
{
    /// <param name="namespace">Null: all namespaces.</param>
    /// <param name="name">Null: all volumes.</param>
    public static Task<IReadOnlyList<ClusterEvent>> ReadAsync(
        ClusterConnection cluster, string? @namespace, string? name, CancellationToken token) =>
        ClusterFault.ExplainedAsync<IReadOnlyList<ClusterEvent>>(cluster, async () =>
        {
            ResourceClient<Corev1Event> events = new(cluster.Client, ResourceTypes.Events) { RequestTimeout = cluster.Timeout };
            string selector = $"involvedObject.kind={ReplicatedVolume.KindName}" + (name is null ? "" : $",involvedObject.name={name}");
            ResourceList<Corev1Event> list =
                await events.ListAsync(new ListOptions { Namespace = @namespace, FieldSelector = selector }, token);
            return [.. list.Items.Select(r => Read(r.Value)).OrderBy(e => e.Time)];
        });

    /// <summary>The three generations of Events store the time in different fields.</summary>
    private static ClusterEvent Read(Corev1Event happened)
    {
        DateTimeOffset made = At(happened.Metadata.CreationTimestamp) ?? DateTimeOffset.UnixEpoch;
        DateTimeOffset first = At(happened.FirstTimestamp) ?? At(happened.EventTime) ?? made;
        DateTimeOffset last = At(happened.Series?.LastObservedTime) ?? At(happened.LastTimestamp) ?? first;
        return new ClusterEvent(
            last,
            first,
            happened.Series?.Count ?? happened.Count ?? 1,
            happened.Type ?? "",
            happened.InvolvedObject?.NamespaceProperty ?? "",
            happened.InvolvedObject?.Name ?? "",
            happened.InvolvedObject?.Uid ?? "",
            happened.Reason ?? "",
            (happened.Message ?? "").ReplaceLineEndings(" "));
    }

    private static DateTimeOffset? At(DateTime? time) => time is { } at ? new DateTimeOffset(at.ToUniversalTime()) : null;
}
