using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Vms;
using k8s;

namespace Colo.Operator.Standbys;

/// <summary>Turns the definition in a backup into a VM and its volumes for this cluster.</summary>
internal sealed class StandbyVms(IKubernetes api, StandbySources sources, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
{
    /// <summary>Annotation on a VM. Identifies the backup and the mappings from which a Standby has made its spec.</summary>
    public const string StampAnnotation = "colo.dev/standby-definition";

    private readonly VmSecrets secrets = new(api, time);

    public ResourceClient<ProtectedVirtualMachine> Client { get; } = new(api, VmWatch.Type, time);

    public static string StampOf(BackupSet set, StandbySpec spec)
    {
        string mappings = VolumeDocument.ToJson(new[] { spec.Bridges, spec.NetworkAttachmentDefinitions, spec.Secrets, spec.StoragePools });
        return $"{set.Id} {VolumeFill.IdOf(mappings)[..8]}";
    }

    /// <summary>Why the VM could not boot here, or null.</summary>
    public async Task<Finding?> LackAsync(ProtectedVirtualMachine vm, CancellationToken token)
    {
        string space = vm.Metadata.Namespace;
        if (vm.Spec.Networks.Select(card => BridgeGrant.RefusalOf(card, space, options.Vm))
            .FirstOrDefault(why => why is not null) is { } refusal)
        {
            return new(StandbyReason.BridgeNotAllowed, $"{refusal}, or map it in spec.bridges");
        }

        try
        {
            return vm.Spec.CloudInit?.SecretName is { } name && await secrets.FindAsync(new(space, name), token) is null
                ? new(StandbyReason.SecretMissing, $"the Secret {space}/{name} does not exist. Create it, or map it in spec.secrets")
                : null;
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            return new(StandbyReason.SecretMissing, e.Message);
        }
    }

    /// <returns>Null while the definition cannot be read. A definition that does not fit its backups rules them out.</returns>
    public async Task<(ProtectedVirtualMachine Vm, ReplicatedVolume[] Volumes)?> ReadAsync(
        Standby standby, BackupSet set, CancellationToken token)
    {
        if (await sources.DefinitionAsync(standby.Spec.Target, set, token) is not { } text)
        {
            return null;
        }

        try
        {
            VmDefinition definition = VmDefinition.Decode(text);
            ProtectedVirtualMachine vm = definition.ToVm(set.Workloads[0].Namespace, definition.Name);
            string[] disks = [.. set.Members.Select(BackupSet.DiskOf).Order(StringComparer.Ordinal)];
            return definition.Name == set.Workloads[0].Name && vm.VolumeNames().Order(StringComparer.Ordinal).SequenceEqual(disks)
                && disks.All(disk => definition.Volumes.GetValueOrDefault(disk) is not null)
                    ? (Mapped(vm, definition, standby, set), [.. vm.Spec.AllDisks.Select(disk => VolumeOf(vm, disk, definition, standby))])
                    : throw new InvalidDataException("it has another name or other disks than its backup");
        }
        catch (InvalidDataException e)
        {
            sources.Reject(set.Members[0].Reference,
                new() { Reason = BackupReason.DamagedRepository, Message = $"the VM's definition is unusable: {e.Message}" });
            return null;
        }
    }

    /// <summary>Keeps the labels and annotations that the VM has only here.</summary>
    public Task DefineAsync(Resource<ProtectedVirtualMachine> present, ProtectedVirtualMachine wanted, CancellationToken token)
    {
        return Client.JsonPatchAsync(
            present.Key,
            [
                Set("/metadata/resourceVersion", present.ResourceVersion),
                Set("/metadata/labels", Merged(present.Value.Metadata.Labels, wanted.Metadata.Labels!)),
                Set("/metadata/annotations", Merged(present.Value.Metadata.Annotations, wanted.Metadata.Annotations!)),
                Set("/spec", wanted.Spec),
            ],
            subresource: null,
            token);

        static JsonObject Set<T>(string path, T value) =>
            new() { ["op"] = "add", ["path"] = path, ["value"] = JsonSerializer.SerializeToNode(value, VolumeDocument.JsonOptions) };
    }

    private static Dictionary<string, string> Merged(
        IReadOnlyDictionary<string, string>? some, params IEnumerable<KeyValuePair<string, string>> more) =>
        more.Concat(some ?? Enumerable.Empty<KeyValuePair<string, string>>()).DistinctBy(pair => pair.Key)
            .ToDictionary(StringComparer.Ordinal);

    private static string? Map(IReadOnlyDictionary<string, string>? names, string? name) =>
        name is null ? null : names?.GetValueOrDefault(name) ?? name;

    /// <summary>
    /// The annotations keep the operator from creating empty volumes. A backup holds no shared CD, so a missing one is ejected.
    /// </summary>
    private ProtectedVirtualMachine Mapped(ProtectedVirtualMachine vm, VmDefinition definition, Standby standby, BackupSet set)
    {
        StandbySpec spec = standby.Spec;
        return vm with
        {
            Metadata = vm.Metadata with
            {
                Labels = Merged(vm.Metadata.Labels, KeyValuePair.Create(StandbyHold.Label, standby.Metadata.Name)),
                Annotations = Merged(
                    vm.Metadata.Annotations,
                    vm.Spec.AllDisks.Where(disk => disk.Size is not null)
                        .Select(disk => KeyValuePair.Create(VmVolumes.UsedPrefix + disk.Name, vm.VolumeNameOf(disk)))
                        .Append(new(StampAnnotation, StampOf(set, spec)))),
            },
            Spec = vm.Spec with
            {
                Running = definition.Spec.Running,
                CloudInit = vm.Spec.CloudInit is { } init ? init with { SecretName = Map(spec.Secrets, init.SecretName) } : null,
                Networks =
                [
                    .. vm.Spec.Networks.Select(card => card with
                    {
                        Bridge = Map(spec.Bridges, card.Bridge),
                        NetworkAttachmentDefinition = Map(spec.NetworkAttachmentDefinitions, card.NetworkAttachmentDefinition),
                    }),
                ],
                Disks =
                [
                    .. vm.Spec.Disks.Select(disk => disk with
                    {
                        StoragePool = Map(spec.StoragePools, disk.StoragePool),
                        Ejected = disk.Shared == true && cluster.Volume(new(vm.Metadata.Namespace, vm.VolumeNameOf(disk))) is null
                            ? true : disk.Ejected,
                    }),
                ],
            },
        };
    }

    private static ReplicatedVolume VolumeOf(ProtectedVirtualMachine vm, VmDiskSpec disk, VmDefinition definition, Standby standby)
    {
        ReplicatedVolumeSpec spec = definition.Volumes[vm.VolumeNameOf(disk)];
        return new()
        {
            Metadata = vm.NewVolumeFor(disk)?.Metadata ?? new() { Name = vm.VolumeNameOf(disk), Namespace = vm.Metadata.Namespace },
            Spec = spec with
            {
                Source = new(),
                StoragePool = Map(standby.Spec.StoragePools, spec.StoragePool)!,
                Placement = spec.Placement with { PrimaryNode = "", SecondaryNode = "" },
            },
        };
    }
}
