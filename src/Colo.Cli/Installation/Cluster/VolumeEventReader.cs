using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

internal static class VolumeEventReader
{
    /// <param name="namespace">Null: all namespaces.</param>
    /// <param name="name">Null: all volumes.</param>
    public static Task<IReadOnlyList<RecordedEvent>> ReadAsync(
        ClusterConnection cluster, string? @namespace, string? name, CancellationToken token) =>
        ClusterFault.ExplainedAsync<IReadOnlyList<RecordedEvent>>(cluster, async () =>
        {
            string selector = $"involvedObject.kind={ReplicatedVolume.KindName}" + (name is null ? "" : $",involvedObject.name={name}");
            ResourceList<Corev1Event> list =
                await cluster.Of(ResourceTypes.Events).ListAsync(new() { Namespace = @namespace, FieldSelector = selector }, token);
            return [.. list.Items.Select(r => Read(r.Value)).OrderBy(e => e.Time)];
        });

    /// <summary>The three generations of Events store the time in different fields.</summary>
    private static RecordedEvent Read(Corev1Event happened)
    {
        DateTimeOffset made = At(happened.Metadata.CreationTimestamp) ?? DateTimeOffset.UnixEpoch;
        DateTimeOffset first = At(happened.FirstTimestamp) ?? At(happened.EventTime) ?? made;
        DateTimeOffset last = At(happened.Series?.LastObservedTime) ?? At(happened.LastTimestamp) ?? first;
        return new(last, happened.Reason ?? "", (happened.Message ?? "").ReplaceLineEndings(" "), IsWarning: happened.Type == "Warning")
        {
            First = first,
            Count = happened.Series?.Count ?? happened.Count ?? 1,
            Namespace = happened.InvolvedObject?.NamespaceProperty ?? "",
            Volume = happened.InvolvedObject?.Name ?? "",
            VolumeUid = happened.InvolvedObject?.Uid ?? "",
        };
    }

    private static DateTimeOffset? At(DateTime? time) => time is { } at ? new DateTimeOffset(at.ToUniversalTime()) : null;
}
