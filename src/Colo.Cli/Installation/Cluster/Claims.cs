using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>
/// Finds the claim of a volume through its PersistentVolume. The volume's own labels are not enough: a tenant can write them, and they
/// outlast the claim of a retained volume.
/// </summary>
internal sealed class Claims
{
    public const string Prefix = "pvc/";
    public const string NoAccess = "Claims are not shown: no access to PersistentVolumes";
    public const string Driver = "csi.colo.dev";

    private const string Provisioner = "volume.kubernetes.io/storage-provisioner";
    private const string Unfinished = "status.phase!=Succeeded,status.phase!=Failed";

    private static readonly ResourceType<Persistent> PersistentVolumes = new("", "v1", "persistentvolumes", JsonSerializerOptions.Web);
    private static readonly ResourceType<Claim> VolumeClaims = new("", "v1", "persistentvolumeclaims", JsonSerializerOptions.Web);
    private static readonly ResourceType<Pod> Pods = new("", "v1", "pods", JsonSerializerOptions.Web);

    private readonly Dictionary<string, VolumeClaim> byVolume = new(StringComparer.Ordinal);
    private readonly HashSet<string> operatorNamespaces = new(StringComparer.Ordinal);

    /// <summary>False if the user may not list PersistentVolumes.</summary>
    public bool AreKnown { get; private init; }

    public static async Task<Claims> ReadAsync(ClusterConnection cluster, CancellationToken token)
    {
        IReadOnlyList<Resource<Persistent>>? all = await cluster.TryListAsync(PersistentVolumes, new(), token);
        Claims claims = new() { AreKnown = all is not null };
        foreach (Persistent persistent in (all ?? []).Select(p => p.Value).Where(p => p.Status?.Phase is not ("Released" or "Failed")))
        {
            if (persistent.Spec is { Csi: { Driver: Driver } csi, ClaimRef: { Namespace: { } inNamespace, Name: { } name } })
            {
                claims.byVolume[csi.VolumeHandle] = new(inNamespace, name);
            }
        }

        if (claims.byVolume.Count > 0 && await cluster.TryListAsync(NodeClient.Type, new(), token) is { } nodes)
        {
            claims.operatorNamespaces.UnionWith(nodes.Select(n => n.Key.Namespace));
        }

        return claims;
    }

    /// <summary>Null if the current namespace has no such claim, or if the user may not list its claims.</summary>
    public static async Task<string?> PhaseAsync(ClusterConnection cluster, string name, CancellationToken token) =>
        (await cluster.TryListAsync(VolumeClaims, new() { Namespace = cluster.Namespace }, token))
            ?.Where(claim => claim.Key.Name == name).Select(claim => claim.Value.Status?.Phase).FirstOrDefault();

    public static Task RequestSizeAsync(ClusterConnection cluster, VolumeClaim claim, string size, CancellationToken token)
    {
        JsonObject resources = new() { ["requests"] = new JsonObject { ["storage"] = size } };
        JsonObject patch = new() { ["spec"] = new JsonObject { ["resources"] = resources } };
        return ClusterFault.ExplainedAsync(
            cluster, () => cluster.Of(VolumeClaims).MergePatchAsync(new(claim.Namespace, claim.Name), patch, subresource: null, token));
    }

    /// <summary>The bound claims of our driver in the current namespace. It needs no right outside of that.</summary>
    public static async Task<IEnumerable<string>> BoundNamesAsync(ClusterConnection cluster, CancellationToken token) =>
        from claim in await cluster.TryListAsync(VolumeClaims, new() { Namespace = cluster.Namespace }, token) ?? []
        where claim.Value.Status?.Phase == "Bound" && claim.Value.Metadata.Annotations?.GetValueOrDefault(Provisioner) == Driver
        select Prefix + claim.Key.Name;

    /// <returns>The names of the unfinished pods of each claim in the namespace. Null if the user may not list pods.</returns>
    public static async Task<Func<string, string[]>?> UsersInAsync(ClusterConnection cluster, string space, CancellationToken token) =>
        await cluster.TryListAsync(Pods, new() { Namespace = space, FieldSelector = Unfinished }, token) is { } pods
            ? claim => [.. pods.Where(pod => Uses(pod, new(space, claim))).Select(pod => pod.Key.Name)]
            : null;

    /// <summary>A PersistentVolume names a volume of the operator's namespace. If that is unknown, the driver's label decides.</summary>
    public VolumeClaim? Of(ListedVolume volume) =>
        (operatorNamespaces.Count > 0 ? operatorNamespaces.Contains(volume.Namespace) : volume.Volume?.IsProvisioned() == true)
            ? byVolume.GetValueOrDefault(volume.Name)
            : null;

    public string NamespaceOf(ListedVolume volume) => Of(volume)?.Namespace ?? volume.Namespace;

    public string NameOf(ListedVolume volume) => Of(volume) is { } claim ? Prefix + claim.Name : volume.Name;

    /// <summary>Adds the pods to the claims of these volumes.</summary>
    public async Task ReadPodsAsync(ClusterConnection cluster, IEnumerable<ListedVolume> volumes, CancellationToken token)
    {
        IEnumerable<ListedVolume> claimed = volumes.Where(v => Of(v) is not null);
        foreach (IGrouping<string, ListedVolume> group in claimed.GroupBy(NamespaceOf, StringComparer.Ordinal))
        {
            Func<string, string[]>? usersOf = await UsersInAsync(cluster, group.Key, token);
            foreach (ListedVolume volume in group)
            {
                VolumeClaim claim = byVolume[volume.Name];
                byVolume[volume.Name] = claim with { Pods = usersOf?.Invoke(claim.Name) };
            }
        }
    }

    /// <summary>The unfinished pods of a node that use one of these claims. Null if the user may not list pods.</summary>
    public async Task<V1ObjectMeta[]?> UsersOnAsync(ClusterConnection cluster, string node, CancellationToken token)
    {
        ILookup<string, VolumeClaim> claims = byVolume.Values.ToLookup(claim => claim.Namespace, StringComparer.Ordinal);
        return (await cluster.TryListAsync(Pods, new() { FieldSelector = $"spec.nodeName={node},{Unfinished}" }, token))
            ?.Where(pod => claims[pod.Key.Namespace].Any(claim => Uses(pod, claim))).Select(pod => pod.Metadata).ToArray();
    }

    /// <summary>Kubernetes names the claim of an ephemeral volume after the pod and the volume.</summary>
    private static bool Uses(Resource<Pod> pod, VolumeClaim claim) => (pod.Value.Spec.Volumes ?? [])
        .Any(v => (v.Ephemeral is null ? v.PersistentVolumeClaim?.ClaimName : $"{pod.Key.Name}-{v.Name}") == claim.Name);

    // These parts of the objects have no quantities, whose parsing a tenant could make arbitrarily slow.
    private sealed record Persistent(PersistentSpec Spec, PersistentStatus? Status);

    private sealed record Claim(ClaimMetadata Metadata, PersistentStatus? Status);

    private sealed record ClaimMetadata(Dictionary<string, string>? Annotations);

    private sealed record PersistentSpec(CsiSource? Csi, ClaimReference? ClaimRef);

    private sealed record PersistentStatus(string? Phase);

    private sealed record CsiSource(string Driver, string VolumeHandle);

    private sealed record ClaimReference(string? Namespace, string? Name);

    private sealed record Pod(PodSpec Spec);

    private sealed record PodSpec(IReadOnlyList<PodVolume>? Volumes);

    private sealed record PodVolume(string Name, ClaimSource? PersistentVolumeClaim, JsonElement? Ephemeral);

    private sealed record ClaimSource(string ClaimName);
}
