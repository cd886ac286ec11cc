using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

internal sealed class VolumeClient(ClusterConnection cluster) : IVolumes
{
    /// <summary>Raw JSON keeps machine-readable output unchanged, and one unparsable object does not hide the others.</summary>
    public static readonly ResourceType<JsonObject> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolume.Plural) { Kind = ReplicatedVolume.KindName };

    private readonly ResourceClient<JsonObject> resources = cluster.Of(Type);

    public ClusterConnection Cluster => cluster;

    public Task<ListedVolume> GetAsync(string? name, bool allNamespaces, CancellationToken token) =>
        VolumeLookup.FindAsync(this, name ?? "", allNamespaces, token);

    public Task<ListedVolume?> FindAsync(string @namespace, string name, CancellationToken token) =>
        ClusterFault.ExplainedAsync(Cluster, async () =>
        await resources.FindAsync(new ObjectKey(@namespace, name), token) is { } found ? new ListedVolume(found) : null);

    public IAsyncEnumerable<VolumeListing> WatchAsync(VolumeSelection selection, CancellationToken token) =>
        new VolumeQuery(this, selection).WatchAsync(token);

    public Task<IReadOnlyList<RecordedEvent>> EventsAsync(string? @namespace, string? name, CancellationToken token) =>
        EventsAsync(ReplicatedVolume.KindName, @namespace, name, token);

    public Task<IReadOnlyList<RecordedEvent>> EventsAsync(string kind, string? @namespace, string? name, CancellationToken token) =>
        ClusterFault.ExplainedAsync<IReadOnlyList<RecordedEvent>>(cluster, async () =>
        {
            string selector = $"involvedObject.kind={kind}" + (name is null ? "" : $",involvedObject.name={name}");
            ResourceList<Corev1Event> list =
                await cluster.Of(ResourceTypes.Events).ListAsync(new() { Namespace = @namespace, FieldSelector = selector }, token);
            return [.. list.Items.Select(r => Read(r.Value)).OrderBy(e => e.Time)];
        });

    public async Task<ReplicatedVolume> DescribeUploadAsync(string name, CancellationToken token)
    {
        (string plural, string own) = UploadTarget(name);
        ResourceClient<ReplicatedVolume> client =
            cluster.Of<ReplicatedVolume>(new(VmAccessApi.Group, ReplicatedVolume.Version, plural, VolumeDocument.JsonOptions));
        ObjectKey key = new(cluster.Namespace, own);
        return (await ClusterSessions.CallAsync(cluster, () => client.GetAsync(key, VmAccessApi.Upload, token))).Value;
    }

    public Task<Stream> OpenUploadAsync(string name, CancellationToken token)
    {
        (string plural, string own) = UploadTarget(name);
        return ClusterSessions.OpenAsync(cluster, VmAccessApi.PathOf(cluster.Namespace, plural, own, VmAccessApi.Upload), token);
    }

    public Task<IReadOnlyList<ListedVolume>> ListAsync(string? @namespace, CancellationToken token) =>
        ClusterFault.ExplainedAsync(Cluster, async () =>
        Sorted((await resources.ListAsync(new ListOptions { Namespace = @namespace }, token)).Items));

    /// <summary>Null if the volumes of all namespaces cannot be listed.</summary>
    public async Task<IReadOnlyList<ListedVolume>?> TryListAllAsync(CancellationToken token) =>
        await Cluster.TryListAsync(Type, new(), token) is { } all ? Sorted(all) : null;

    public Task CreateAsync(string @namespace, JsonObject manifest, CancellationToken token) =>
        ClusterFault.ExplainedAsync(Cluster, () => resources.CreateAsync(@namespace, manifest, token));

    /// <summary>Adds the UID to the patch, so that a recreated volume of the same name is not changed.</summary>
    public Task<ListedVolume> PatchAsync(ListedVolume volume, JsonObject mergePatch, CancellationToken token)
    {
        (mergePatch["metadata"] ??= new JsonObject())["uid"] = volume.Uid;
        ObjectKey key = new(volume.Namespace, volume.Name);
        return ClusterFault.ExplainedAsync(
            Cluster, async () => new ListedVolume(await resources.MergePatchAsync(key, mergePatch, subresource: null, token)));
    }

    public async Task<RequestStatus?> RequestAsync(ListedVolume volume, VolumeRequest request, TimeSpan? timeout, CancellationToken token)
    {
        ListedVolume patched = await PatchAsync(volume, request.MergePatch(), token);
        return timeout is { } limit
            ? await RequestOutcomeWatch.WaitAsync(this, request, volume, patched, limit, token)
            : new() { Verb = request.Verb, Outcome = RequestOutcome.Accepted };
    }

    public static IReadOnlyList<ListedVolume> Sorted(IEnumerable<Resource<JsonObject>> resources) =>
        [.. resources.Select(r => new ListedVolume(r)).OrderBy(v => v.Namespace, StringComparer.Ordinal)
            .ThenBy(v => v.Name, StringComparer.Ordinal)];

    private static (string Plural, string Name) UploadTarget(string name) => name.StartsWith(Claims.Prefix, StringComparison.Ordinal)
        ? (VmAccessApi.Claims, name[Claims.Prefix.Length..])
        : (ReplicatedVolume.Plural, name);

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
