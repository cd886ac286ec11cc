using System.Text.Json.Nodes;
using Colo.Cli.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

/// <summary>Shows the snapshot of a claim as a pre-provisioned VolumeSnapshot, which any claim of that namespace can restore.</summary>
internal sealed class StandardSnapshots
{
    public const string Group = "snapshot.storage.k8s.io", Kind = "VolumeSnapshot";

    private readonly ClusterObjects contents, snapshots;
    private IReadOnlyList<Resource<JsonObject>> known = [];

    private StandardSnapshots(ClusterConnection cluster)
    {
        contents = new(cluster, Group, "volumesnapshotcontents", "VolumeSnapshotContent");
        snapshots = new(cluster, Group, "volumesnapshots", Kind);
    }

    /// <returns>Null if the cluster does not have that API.</returns>
    public static async Task<StandardSnapshots?> FindAsync(ClusterConnection cluster, CancellationToken token)
    {
        StandardSnapshots api = new(cluster);
        if (await api.contents.ListAsync(token) is not { } all)
        {
            return null;
        }

        api.known = [.. all.Where(content => (string?)content.Value["spec"]?["driver"] == Claims.Driver && !content.IsBeingDeleted)];
        return api;
    }

    /// <returns>The name of a VolumeSnapshot in the claim's namespace. It may be one that exists already.</returns>
    public async Task<string> PublishAsync(SnapshotRow row, CancellationToken token)
    {
        foreach (Resource<JsonObject> content in ContentsOf(row).Where(content => OwnerOf(content).Namespace == row.Claim!.Namespace))
        {
            if (await BoundAsync(content, token) is { IsBeingDeleted: false } bound)
            {
                return bound.Key.Name;
            }
        }

        ObjectKey key = new(row.Claim!.Namespace, row.Name);
        JsonObject source = new() { ["volumeSnapshotContentName"] = ContentNameOf(row) };
        Resource<JsonObject> snapshot =
            await snapshots.EnsureAsync(key, new() { ["spec"] = new JsonObject { ["source"] = source } }, token);
        if ((string?)snapshot.Value["spec"]?["source"]?["volumeSnapshotContentName"] != ContentNameOf(row))
        {
            throw new CommandException(ExitCode.Failed, $"another {Kind} is named {key}. Delete it, and repeat this command");
        }

        // A content stays when its VolumeSnapshot is deleted, and never binds to another one.
        if (ContentsOf(row).FirstOrDefault(content => content.Key.Name == ContentNameOf(row)) is { } released
            && await BoundAsync(released, token) is null)
        {
            await contents.DeleteAsync(released, token);
        }

        JsonObject spec = new()
        {
            ["driver"] = Claims.Driver,
            ["deletionPolicy"] = "Retain",
            ["source"] = new JsonObject { ["snapshotHandle"] = row.Key.Name },
            ["sourceVolumeMode"] = row.Annotation(SnapshotOrigin.VolumeModeAnnotation),
            ["volumeSnapshotRef"] = new JsonObject { ["namespace"] = key.Namespace, ["name"] = key.Name, ["uid"] = snapshot.Uid },
        };
        return (await contents.EnsureAsync(new("", ContentNameOf(row)), new() { ["spec"] = spec }, token)).IsBeingDeleted
            ? throw new CommandException(ExitCode.Failed, $"the former content of {key} is still being deleted. Repeat this command")
            : key.Name;
    }

    /// <summary>A VolumeSnapshot that a user has created would stay ready without its data.</summary>
    public async Task RequireUnownedAsync(SnapshotRow row, CancellationToken token)
    {
        foreach (Resource<JsonObject> content in ContentsOf(row).Where(content => content.Key.Name != ContentNameOf(row)))
        {
            if (await BoundAsync(content, token) is { } owner)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{row.Name} belongs to a {Kind}. Run: kubectl delete volumesnapshot -n {owner.Key.Namespace} {owner.Key.Name}");
            }
        }
    }

    /// <summary>Deletes what <see cref="PublishAsync"/> has created.</summary>
    public async Task WithdrawAsync(SnapshotRow row, CancellationToken token)
    {
        foreach (Resource<JsonObject> content in ContentsOf(row).Where(content => content.Key.Name == ContentNameOf(row)))
        {
            await (await BoundAsync(content, token) is { } bound ? snapshots.DeleteAsync(bound, token) : Task.CompletedTask);
            await contents.DeleteAsync(content, token);
        }
    }

    private static string ContentNameOf(SnapshotRow row) => $"colo-{row.Snapshot.Metadata.Uid}";

    private static ObjectKey OwnerOf(Resource<JsonObject> content)
    {
        JsonNode? owner = content.Value["spec"]!["volumeSnapshotRef"];
        return new((string?)owner?["namespace"] ?? "", (string?)owner?["name"] ?? "");
    }

    private IEnumerable<Resource<JsonObject>> ContentsOf(SnapshotRow row) => known.Where(content =>
        (string?)(content.Value["status"]?["snapshotHandle"] ?? content.Value["spec"]?["source"]?["snapshotHandle"]) == row.Key.Name);

    private async Task<Resource<JsonObject>?> BoundAsync(Resource<JsonObject> content, CancellationToken token) =>
        OwnerOf(content) is { Name.Length: > 0 } owner && await snapshots.FindAsync(owner, token) is { } snapshot
        && snapshot.Uid == (string?)content.Value["spec"]!["volumeSnapshotRef"]!["uid"]
            ? snapshot
            : null;
}
