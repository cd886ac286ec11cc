using System.Text.Json.Nodes;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

/// <summary>A VolumeSnapshot or VolumeGroupSnapshot.</summary>
internal sealed record StandardOwner(ResourceType<JsonObject> Type, ObjectKey Key, string Uid)
{
    public Task DeleteAsync(ClusterConnection cluster, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, () => cluster.Of(Type).DeleteAsync(Key, Uid, token));
}

/// <summary>
/// Maps snapshots to the VolumeSnapshots and VolumeGroupSnapshots that exist now. It trusts only UIDs and contents, which a tenant cannot
/// write. A name ends with its object, so that a repeated command never reaches a retained predecessor.
/// </summary>
internal sealed class GivenNames
{
    private static readonly string[] GroupVersions = ["v1", "v1beta2"];

    /// <summary>The key is a namespace and the name of a snapshot or group in the operator's.</summary>
    private readonly ILookup<ObjectKey, StandardOwner> owners;

    private GivenNames(IEnumerable<(string Handle, StandardOwner Owner)> found) =>
        owners = found.ToLookup(one => new ObjectKey(one.Owner.Key.Namespace, one.Handle), one => one.Owner);

    /// <summary>It knows no names if the cluster lacks that API, or if the user may not list it.</summary>
    /// <param name="scope">Null: all namespaces.</param>
    public static async Task<GivenNames> ReadAsync(ClusterConnection cluster, string? scope, CancellationToken token)
    {
        StandardOwner[] singles = await ListAsync(new(StandardSnapshots.Group, "v1", "volumesnapshots")) ?? [];
        StandardOwner[]? groups = null;
        foreach (string version in GroupVersions)
        {
            groups ??= await ListAsync(new("group" + StandardSnapshots.Group, version, "volumegroupsnapshots"));
        }

        ResourceType<JsonObject> contentType = new(StandardSnapshots.Group, "v1", "volumesnapshotcontents");
        IReadOnlyList<Resource<JsonObject>>? contents = singles.Length == 0 ? null : await cluster.TryListAsync(contentType, new(), token);
        return new(
        [
            .. singles.Select(owner => ($"snapshot-{owner.Uid}", owner)),
            .. (groups ?? []).Select(owner => ($"groupsnapshot-{owner.Uid}", owner)),
            .. (contents ?? []).Where(content => (string?)content.Value["spec"]?["driver"] == Claims.Driver).Join(
                singles, content => (string?)content.Value["spec"]!["volumeSnapshotRef"]?["uid"] ?? "", owner => owner.Uid,
                (content, owner) => (StandardSnapshots.HandleOf(content) ?? "", owner), StringComparer.Ordinal),
        ]);

        async Task<StandardOwner[]?> ListAsync(ResourceType<JsonObject> type) =>
            (await cluster.TryListAsync(type, new() { Namespace = scope }, token))
                ?.Select(found => new StandardOwner(type, found.Key, found.Uid)).ToArray();
    }

    public bool Contains(ObjectKey given) => owners.Any(ofHandle => ofHandle.Any(owner => owner.Key == given));

    /// <summary>The object of this name, if it stands for the snapshot or group with this handle.</summary>
    public StandardOwner? Find(ObjectKey given, string? handle) =>
        owners[new(given.Namespace, handle ?? "")].FirstOrDefault(owner => owner.Key == given);

    /// <summary>Replaces the names that the driver has generated, unless another snapshot or group has the given name.</summary>
    public IReadOnlyList<SnapshotRow> Apply(IReadOnlyList<SnapshotRow> rows)
    {
        HashSet<ObjectKey> used =
            [.. rows.SelectMany(row => new ObjectKey[] { new(row.Namespace, row.Name), new(row.Namespace, row.Group) })];
        return [.. rows.Select(Rename)];

        // The snapshot-controller generates even longer names for the members of a group.
        SnapshotRow Rename(SnapshotRow row) => row.Claim is null ? row
            : row.Group.Length > 0 ? row with { Group = Given(row.Namespace, row.Group) }
            : row with { Name = Given(row.Namespace, row.Name) };

        string Given(string space, string handle) =>
            owners[new(space, handle)].Where(owner => !used.Contains(owner.Key)).Select(owner => owner.Key.Name).Min(StringComparer.Ordinal)
            ?? handle;
    }
}
