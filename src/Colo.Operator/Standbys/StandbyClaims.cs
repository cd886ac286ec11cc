using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Standbys;

/// <summary>Turns the tags of a backup into a volume, and at a promotion into a claim that is bound to it.</summary>
internal sealed class StandbyClaims(IKubernetes api, StorageWatch storage, OperatorOptions options, TimeProvider time)
{
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);

    public Task Synced => storage.Synced;

    public static ObjectKey ClaimOf(StoredBackup backup) => new(backup.Tags.ClaimNamespace, backup.Tags.ClaimName);

    /// <param name="former">The name of a volume that has followed or served this claim, or null.</param>
    public ObjectKey VolumeOf(ObjectKey claim, string? former) => new(
        options.Namespace,
        former ?? storage.PersistentVolume(storage.Claim(claim)?.Value.Spec.VolumeName ?? "")?.Value.VolumeName()
        ?? $"pvc-standby-{VolumeFill.IdOf($"{claim}")}");

    /// <summary>Why the claim could not be bound to the volume, or null.</summary>
    public Finding? LackOf(StandbySpec spec, StoredBackup backup, ObjectKey volume)
    {
        ObjectKey key = ClaimOf(backup);
        Resource<Claim>? claim = storage.Claim(key);
        V1PersistentVolume? persistent = storage.PersistentVolume(claim?.Value.Spec.VolumeName ?? volume.Name)?.Value;
        if (claim is not null && (claim.IsBeingDeleted || (persistent?.VolumeName() ?? claim.Value.Spec.VolumeName) != volume.Name))
        {
            return new(StandbyReason.NameTaken, $"another claim {key} exists here. Delete it, or add it to spec.exclude");
        }

        return persistent is null ? ClassOf(spec, backup).Lack
            : claim is null
                ? new(StandbyReason.NameTaken, $"the PersistentVolume {volume.Name} has lost its claim. Bind it again, or delete it")
            : persistent.Filesystem() != SnapshotOriginOf(backup).Filesystem
                ? new(StandbyReason.NameTaken, $"the claim {key} has another filesystem here than in its backup. Delete it")
            : null;
    }

    /// <returns>Null if <see cref="LackOf"/> reports the class.</returns>
    public ReplicatedVolume? NewVolume(StandbySpec spec, StoredBackup backup, ObjectKey volume) =>
        ClassOf(spec, backup).Spec is not { } settings
        ? null
        : new()
        {
            Metadata = DriverVolumes.NewMetadata(volume.Name, ClaimOf(backup)).Deserialize<ObjectMetadata>(VolumeDocument.JsonOptions)!
                with
            { Namespace = volume.Namespace },
            Spec = settings,
        };

    /// <summary>The claim comes first and names the volume, so a repetition completes an interrupted call.</summary>
    /// <returns>Why it is not bound, or null.</returns>
    public async Task<Finding?> BindAsync(StandbySpec spec, Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        if (StandbyMarks.StateOf(volume) is not { } backup
            || storage.PersistentVolumes.Any(one => one.Value.VolumeName() == volume.Key.Name))
        {
            return null;
        }

        if (ClassOf(spec, backup) is not { Class: { } storageClass, Lack: null })
        {
            return ClassOf(spec, backup).Lack;
        }

        (ObjectKey key, SnapshotOrigin origin, ByteQuantity size) = (ClaimOf(backup), SnapshotOriginOf(backup), volume.Value.Spec.Size);
        JsonObject document = new()
        {
            ["metadata"] = new JsonObject { ["name"] = key.Name, ["labels"] = JsonSerializer.SerializeToNode(origin.ParseLabels()) },
            ["spec"] = new JsonObject
            {
                ["volumeName"] = volume.Key.Name,
                ["storageClassName"] = storageClass.Metadata.Name,
                ["volumeMode"] = origin.VolumeMode,
                ["accessModes"] = JsonSerializer.SerializeToNode(origin.AccessModes!.Split(',')),
                ["resources"] = new JsonObject { ["requests"] = new JsonObject { ["storage"] = size.ToString() } },
            },
        };
        Resource<Claim> claim = await claims.FindAsync(key, token) ?? await claims.CreateAsync(key.Namespace, document, token);
        if (claim.Value.Spec.VolumeName != volume.Key.Name)
        {
            return new(StandbyReason.NameTaken, $"another claim {key} has just been created. Delete it");
        }

        JsonNode persistent = ClaimTranslation.ToPersistentVolume(claim, storageClass, size, volume.Key.Name, origin.Filesystem);
        await persistentVolumes.CreateAsync(null, persistent, token).OrNullAsync(ApiErrorKind.AlreadyExists);
        return null;
    }

    private static SnapshotOrigin SnapshotOriginOf(StoredBackup backup)
    {
        BackupTags tags = backup.Tags;
        bool isBlock = tags.VolumeMode == "Block";
        return new(
            VolumeMode: isBlock ? tags.VolumeMode : new ClaimSpec().VolumeMode,
            isBlock ? null : StorageResources.FilesystemOrDefault(tags.Filesystem),
            tags.StorageClass,
            tags.AccessModes is [_, ..] modes ? modes : "ReadWriteOnce",
            tags.ClaimLabels);
    }

    private (V1StorageClass? Class, ReplicatedVolumeSpec? Spec, Finding? Lack) ClassOf(StandbySpec spec, StoredBackup backup)
    {
        string name = spec.StorageClasses?.GetValueOrDefault(backup.Tags.StorageClass) ?? backup.Tags.StorageClass;
        try
        {
            return storage.Class(name)?.Value is { } found
                ? (found, ClassParameters.ToSpec(found.ParametersOrEmpty(), new(backup.Snapshot.SizeBytes)), null)
                : (null, null, new(
                    StandbyReason.ClassMissing,
                    $"this driver has no StorageClass '{name}' here. Create it, or map it in spec.storageClasses"));
        }
        catch (ClassParameterException e)
        {
            return (null, null, new(StandbyReason.ClassMissing, e.Message));
        }
    }
}
