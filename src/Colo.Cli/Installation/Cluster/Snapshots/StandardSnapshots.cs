using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Shows the snapshot of a claim as a pre-provisioned VolumeSnapshot, which any claim of that namespace can restore.</summary>
internal sealed class StandardSnapshots(ClusterConnection cluster)
{
    public const string Group = "snapshot.storage.k8s.io", Kind = "VolumeSnapshot";

    private readonly ClusterObjects contents = new(cluster, Group, "volumesnapshotcontents", "VolumeSnapshotContent");
    private readonly ClusterObjects snapshots = new(cluster, Group, "volumesnapshots", Kind);
    private IReadOnlyList<Resource<JsonObject>> known = [];

    /// <returns>Null if the cluster does not have that API.</returns>
    public static async Task<StandardSnapshots?> FindAsync(ClusterConnection cluster, CancellationToken token)
    {
        StandardSnapshots api = new(cluster);
        if (await api.contents.ListAsync(token) is not { } all)
        {
            return null;
        }

        api.known = [.. all.Where(content => (string?)content.Value["spec"]?["driver"] == Claims.Driver)];
        return api;
    }

    public static string? HandleOf(Resource<JsonObject> content) =>
        (string?)(content.Value["status"]?["snapshotHandle"] ?? content.Value["spec"]?["source"]?["snapshotHandle"]);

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

    /// <summary>Throws if a claim still needs the snapshot, or if a user's VolumeSnapshot would stay ready without its data.</summary>
    public async Task RequireDeletableAsync(SnapshotRow row, CancellationToken token)
    {
        foreach (Resource<JsonObject> content in ContentsOf(row))
        {
            if (await BoundAsync(content, token) is not { } bound)
            {
                continue;
            }

            if (await PendingClaimOfAsync(bound.Key, token) is { } claim)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{row.Name} is the source of the pending claim {claim}. Wait until it is bound, which may need its first pod, "
                    + $"or run: kubectl delete pvc -n {claim.Namespace} {claim.Name}");
            }

            // The VolumeSnapshot of a group's member goes only with its group.
            (string kind, string name, string uid) =
                bound.Metadata.OwnerReferences?.FirstOrDefault(IsGroup) is { } group
                    ? (group.Kind, group.Name, group.Uid)
                    : (Kind, bound.Key.Name, bound.Uid);
            bool retains = (string?)content.Value["spec"]!["deletionPolicy"] != "Delete";
            if (content.Key.Name != ContentNameOf(row) && (retains || row.Owner?.Uid != uid))
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{row.Key.Name} belongs to a {kind}{(retains ? " with the policy Retain" : "")}. "
                    + $"Run: kubectl delete {kind.ToLowerInvariant()} -n {bound.Key.Namespace} {name}");
            }
        }
    }

    /// <summary>Deletes the object that the user has named, and what <see cref="PublishAsync"/> has created.</summary>
    public async Task WithdrawAsync(SnapshotRow row, CancellationToken token)
    {
        await (row.Owner?.DeleteAsync(cluster, token) ?? Task.CompletedTask);
        foreach (Resource<JsonObject> content in ContentsOf(row).Where(content => content.Key.Name == ContentNameOf(row)))
        {
            await (await BoundAsync(content, token) is { } bound ? snapshots.DeleteAsync(bound, token) : Task.CompletedTask);
            await contents.DeleteAsync(content, token);
        }
    }

    /// <summary>A tenant can write any text as the name, and it becomes part of a command.</summary>
    private static bool IsGroup(V1OwnerReference owner) =>
        owner.Kind == "VolumeGroupSnapshot" && VolumeRules.Broken(new() { Snapshot = owner.Name }) is null;

    private static string ContentNameOf(SnapshotRow row) => $"colo-{row.Snapshot.Metadata.Uid}";

    private static ObjectKey OwnerOf(Resource<JsonObject> content)
    {
        JsonNode? owner = content.Value["spec"]!["volumeSnapshotRef"];
        return new((string?)owner?["namespace"] ?? "", (string?)owner?["name"] ?? "");
    }

    private IEnumerable<Resource<JsonObject>> ContentsOf(SnapshotRow row) => known.Where(content => HandleOf(content) == row.Key.Name);

    /// <summary>If the user may not list claims, the operator still delays the deletion.</summary>
    private async Task<ObjectKey?> PendingClaimOfAsync(ObjectKey source, CancellationToken token) =>
        (await ClusterObjects.Claims(cluster).TryListAsync(new() { Namespace = source.Namespace }, token))?.FirstOrDefault(
            claim => !claim.IsBeingDeleted && claim.Value["spec"]?["volumeName"] is null && claim.Value["spec"]?["dataSource"] is { } named
                && ((string?)named["kind"], (string?)named["name"]) == (Kind, source.Name))?.Key;

    private async Task<Resource<JsonObject>?> BoundAsync(Resource<JsonObject> content, CancellationToken token) =>
        OwnerOf(content) is { Name.Length: > 0 } owner && await snapshots.FindAsync(owner, token) is { } snapshot
        && snapshot.Uid == (string?)content.Value["spec"]!["volumeSnapshotRef"]!["uid"]
            ? snapshot
            : null;
}
