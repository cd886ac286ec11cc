using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

/// <summary>Creates a claim from the snapshot of a claim, in the same namespace.</summary>
internal sealed class ClaimRestore(ClusterConnection cluster, SnapshotRow row, string name)
{
    private const string VolumePrefix = "pvc-restored-";

    /// <summary>The provisioner creates a claim's volume within seconds, unless its Events name an obstacle.</summary>
    private static readonly TimeSpan ProvisionTimeout = TimeSpan.FromSeconds(60);

    private readonly ClusterObjects claims = ClusterObjects.Claims(cluster);
    private readonly ObjectKey key = new(row.Claim!.Namespace, name);

    /// <param name="origin">The spec of the snapshot's volume, if that still exists.</param>
    /// <returns>The new volume. Null if the class creates it only for the first pod.</returns>
    public async Task<ObjectKey?> BeginAsync(string? className, ReplicatedVolumeSpec? origin, CancellationToken token)
    {
        JsonNode? former = (await ClusterObjects.PersistentSpecsAsync(cluster, token)).GetValueOrDefault(row.Snapshot.Spec.Volume ?? "");
        SnapshotOrigin remembered = SnapshotOrigin.Of(row.Snapshot).Or(await ClaimOrigins.ReadAsync(cluster, row.Claim!, former, token));
        Resource<JsonObject> storageClass = await ClassAsync(className, remembered.StorageClass, token);
        JsonObject spec = new()
        {
            ["storageClassName"] = storageClass.Key.Name,
            ["accessModes"] = JsonSerializer.SerializeToNode((remembered.AccessModes ?? "ReadWriteOnce").Split(',')),
            ["volumeMode"] = remembered.VolumeMode ?? "Filesystem",
            ["resources"] = new JsonObject { ["requests"] = new JsonObject { ["storage"] = row.Status.Size.ToString() } },
        };
        Resource<JsonObject>? existing = await claims.FindAsync(key, token);
        if (existing is not null && !IsUnfinished(existing))
        {
            throw NameIsUsed();
        }

        return existing is null && await StandardSnapshots.FindAsync(cluster, token) is { } standard
            ? await ProvisionAsync(standard, spec, storageClass.Value, token)
            : await BindAsync(spec, storageClass.Value, className is null ? origin : null, token);
    }

    private async Task<ObjectKey?> ProvisionAsync(
        StandardSnapshots standard, JsonObject spec, JsonObject storageClass, CancellationToken token)
    {
        string source = await standard.PublishAsync(row, token);
        spec["dataSource"] =
            new JsonObject { ["apiGroup"] = StandardSnapshots.Group, ["kind"] = StandardSnapshots.Kind, ["name"] = source };
        Resource<JsonObject> claim = await EnsureClaimAsync(spec, token);
        if ((string?)storageClass["volumeBindingMode"] == "WaitForFirstConsumer")
        {
            return null;
        }

        ObjectKey volume = new(row.Key.Namespace, $"pvc-{claim.Uid}");
        ListedVolume? found =
            await cluster.UntilAsync(() => cluster.Volumes.FindAsync(volume.Namespace, volume.Name, token), ProvisionTimeout, token);
        return found is null
            ? throw new CommandException(
                ExitCode.TimedOut, $"the claim is created, but has no volume yet. See `kubectl describe pvc -n {key.Namespace} {name}`")
            : volume;
    }

    /// <summary>
    /// Without the API of VolumeSnapshots, this does the provisioner's work. The claim comes first and names the volume, so that a repeated
    /// command completes an interrupted one.
    /// </summary>
    private async Task<ObjectKey> BindAsync(JsonObject spec, JsonObject storageClass, ReplicatedVolumeSpec? origin, CancellationToken token)
    {
        ReplicatedVolumeSpec volumeSpec = RestoreCommand.SpecFor(row, origin ?? SpecOf(storageClass));
        spec["volumeName"] = $"{VolumePrefix}{Guid.NewGuid()}";
        Resource<JsonObject> claim = await EnsureClaimAsync(spec, token);
        string volume = IsUnfinished(claim) ? (string)claim.Value["spec"]!["volumeName"]! : throw NameIsUsed();
        if (await cluster.Volumes.FindAsync(row.Key.Namespace, volume, token) is not { } created)
        {
            ObjectMetadata metadata = new()
            {
                Name = volume,
                Namespace = row.Key.Namespace,
                Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [ProvisionedVolumes.Label] = Claims.Driver },
                Annotations = SnapshotClient.OriginAnnotations(new(key.Namespace, name), origin: null),
            };
            await cluster.Manifests.CreateAsync([new() { Metadata = metadata, Spec = volumeSpec }], token);
        }
        else if (created.Volume?.Spec.Source.Snapshot != row.Key.Name
            || created.Annotation(SnapshotClient.ClaimAnnotation) != key.ToString())
        {
            throw NameIsUsed();
        }

        await ClusterObjects.PersistentVolumes(cluster).EnsureAsync(new("", volume), PersistentVolume(claim, spec, storageClass), token);
        return new(row.Key.Namespace, volume);
    }

    /// <summary>Schedules and other operators select claims by label. So only a claim that replaces the former one gets them.</summary>
    private Task<Resource<JsonObject>> EnsureClaimAsync(JsonObject spec, CancellationToken token)
    {
        JsonNode? labels = name == row.Claim!.Name ? JsonSerializer.SerializeToNode(SnapshotOrigin.Of(row.Snapshot).ParseLabels()) : null;
        return claims.EnsureAsync(key, new() { ["metadata"] = new JsonObject { ["labels"] = labels }, ["spec"] = spec }, token);
    }

    private JsonObject PersistentVolume(Resource<JsonObject> claim, JsonObject spec, JsonObject storageClass) => new()
    {
        ["metadata"] = new JsonObject
        {
            ["annotations"] = new JsonObject { ["pv.kubernetes.io/provisioned-by"] = Claims.Driver },
            ["finalizers"] = new JsonArray("external-provisioner.volume.kubernetes.io/finalizer"),
        },
        ["spec"] = new JsonObject
        {
            ["storageClassName"] = spec["storageClassName"]!.DeepClone(),
            ["accessModes"] = spec["accessModes"]!.DeepClone(),
            ["volumeMode"] = spec["volumeMode"]!.DeepClone(),
            ["capacity"] = spec["resources"]!["requests"]!.DeepClone(),
            ["persistentVolumeReclaimPolicy"] = storageClass["reclaimPolicy"]?.DeepClone(),
            ["mountOptions"] = storageClass["mountOptions"]?.DeepClone(),
            ["claimRef"] = new JsonObject { ["namespace"] = key.Namespace, ["name"] = name, ["uid"] = claim.Uid },
            ["csi"] = new JsonObject
            {
                ["driver"] = Claims.Driver,
                ["volumeHandle"] = claim.Value["spec"]!["volumeName"]!.DeepClone(),
                ["fsType"] = (string?)spec["volumeMode"] == "Block" ? null : row.Annotation(SnapshotOrigin.FilesystemAnnotation) ?? "ext4",
            },
            ["nodeAffinity"] = JsonNode.Parse(
                """
                {"required": {"nodeSelectorTerms": [
                  {"matchExpressions": [{"key": "csi.colo.dev/driver", "operator": "In", "values": ["true"]}]}]}}
                """),
        },
    };

    private ReplicatedVolumeSpec SpecOf(JsonObject storageClass)
    {
        JsonObject parameters = storageClass["parameters"]?.AsObject() ?? [];
        try
        {
            return ClassParameters.ToSpec(parameters.Select(p => KeyValuePair.Create(p.Key, (string)p.Value!)), row.Status.Size!.Value);
        }
        catch (ClassParameterException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message);
        }
    }

    private async Task<Resource<JsonObject>> ClassAsync(string? wanted, string? former, CancellationToken token)
    {
        Resource<JsonObject>[] ours =
        [
            .. (await new ClusterObjects(cluster, "storage.k8s.io", "storageclasses", "StorageClass").ListAsync(token) ?? [])
                .Where(found => (string?)found.Value["provisioner"] == Claims.Driver),
        ];
        if (ours.FirstOrDefault(found => found.Key.Name == (wanted ?? former)) is { } named)
        {
            return named;
        }

        string missing = (wanted ?? former) is { } absent ? $"{Claims.Driver} has no class '{absent}'" : "the former class is unknown";
        if (wanted is not null || ours is not [var only])
        {
            string names = string.Join(", ", ours.Select(found => found.Key.Name).DefaultIfEmpty("none"));
            throw new CommandException(ExitCode.Usage, $"{missing}, so choose a class with --storage-class. There are: {names}");
        }

        await Console.Error.WriteLineAsync(Printable.Of($"{missing}, so {name} gets the class {only.Key.Name}"));
        return only;
    }

    private static bool IsUnfinished(Resource<JsonObject> claim) => (string?)claim.Value["status"]?["phase"] == "Pending"
        && (string?)claim.Value["spec"]?["volumeName"] is { } volume
        && volume.StartsWith(VolumePrefix, StringComparison.Ordinal) && VolumeRules.IsName(volume);

    private CommandException NameIsUsed() => new(ExitCode.Usage, $"a claim '{name}' exists already. Choose another name");
}
