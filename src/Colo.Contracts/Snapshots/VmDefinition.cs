using System.Buffers.Text;
using System.IO.Compression;
using System.Text;
using System.Text.Json;

namespace Colo.Contracts;

/// <summary>
/// A VM's settings for a restore. Its data for cloud-init can hold passwords, so it is protected like the disks. The nodes and the backup
/// of each disk's snapshot have a copy.
/// </summary>
/// <param name="MacSeed">The text from which the default MAC addresses are derived.</param>
/// <param name="Volumes">The settings of the volume of each disk, by the volume's name.</param>
public sealed record VmDefinition(string Name, string MacSeed, VmSpec Spec, IReadOnlyDictionary<string, ReplicatedVolumeSpec> Volumes)
{
    /// <summary>
    /// Annotation on a snapshot. The definition of its VM, as JSON in gzip and Base64, while an agent is too old to keep it. The operator
    /// moves it to the snapshot's nodes, and then removes the annotation.
    /// </summary>
    public const string Annotation = "colo.dev/vm-definition";

    /// <summary>A snapshot's object has at most 64 KiB.</summary>
    public const int MaxEncodedLength = 24 << 10;

    public const string TooLarge = "is too large for a snapshot. Move its data for cloud-init into a Secret";

    private const int CurrentVersion = 1;
    private const int MaxJsonBytes = 256 << 10;

    public int Version { get; init; } = CurrentVersion;

    public IReadOnlyDictionary<string, string>? Labels { get; init; }

    public static bool IsEncoded(string? text) => text is { Length: > 0 and <= MaxEncodedLength } && Base64.IsValid(text);

    /// <summary>Fixes the hardware that the VM has by default. It omits the sources of the disks, because a URL can hold a token.</summary>
    public static VmDefinition Of(ProtectedVirtualMachine vm, Func<string, ReplicatedVolumeSpec> volume) => new(
        vm.Metadata.Name,
        vm.MacSeed,
        WithPresentHardware(vm.Spec, vm.Status?.Record ?? new()),
        vm.VolumeNames().ToDictionary(name => name, name => volume(name) with { Source = new() }, StringComparer.Ordinal))
    {
        Labels = vm.Metadata.Labels?.Where(label => label.Key != StandbyHold.Label).ToDictionary(StringComparer.Ordinal),
    };

    /// <exception cref="InvalidDataException">The text is damaged, or is from a later release.</exception>
    public static VmDefinition Decode(string text)
    {
        try
        {
            using GZipStream gzip = new(new MemoryStream(Convert.FromBase64String(text)), CompressionMode.Decompress);
            byte[] json = new byte[MaxJsonBytes];
            int length = gzip.ReadAtLeast(json, json.Length, throwOnEndOfStream: false);
            VmDefinition read = VolumeDocument.FromJson<VmDefinition>(Encoding.UTF8.GetString(json, 0, length));
            return read is { Version: CurrentVersion, Name: not null, MacSeed: not null, Spec: not null, Volumes: not null }
                ? read
                : throw new InvalidDataException($"it is incomplete, or has version {read.Version} instead of {CurrentVersion}");
        }
        catch (Exception e) when (e is FormatException or JsonException)
        {
            throw new InvalidDataException("it is damaged", e);
        }
    }

    public string Encode() => Convert.ToBase64String(VolumeDocument.ToGzip(this, CompressionLevel.SmallestSize));

    /// <summary>The VM as it was, but stopped. With another name, each disk but a shared CD gets the volume VM-DISK.</summary>
    public ProtectedVirtualMachine ToVm(string inNamespace, string name) => new()
    {
        Metadata = new()
        {
            Name = name,
            Namespace = inNamespace,
            Labels = Labels,
            Annotations = new Dictionary<string, string>(StringComparer.Ordinal) { [ProtectedVirtualMachine.MacSeedAnnotation] = MacSeed },
        },
        Spec = Spec with
        {
            Running = false,
            FirmwareVolume = name == Name ? Spec.FirmwareVolume : null,
            Disks =
            [
                .. Spec.Disks.Select(disk => name == Name || disk.Shared == true || disk.Volume is not { } former
                    ? disk
                    : disk with { Volume = null, Size = disk.Size ?? Volumes[former].Size }),
            ],
        },
    };

    /// <summary>If a change of the chipset waits for the next boot, the other fields and the volumes fit only the new one.</summary>
    private static VmSpec WithPresentHardware(VmSpec spec, VmRecord record)
    {
        VmMachine? machine = record.Machine?.Profile.IsQ35 == spec.Profile.IsQ35 ? record.Machine : null;

        // A restored VM has no record. It needs the slots in its spec only if their default differs.
        (VmSpec kept, VmSpec fresh) = (spec.WithSlotsAfter(machine), spec.WithSlotsAfter(former: null));
        spec = kept.Disks.SequenceEqual(fresh.Disks) && kept.Networks.SequenceEqual(fresh.Networks) ? spec : kept;
        return spec with
        {
            Running = spec.Running && record.PoweredOff != true,
            HardwareVersion = record.Primary is not null && machine is not null ? machine.HardwareVersion : spec.EffectiveHardwareVersion,
            MachineType = spec.MachineType ?? (spec.Profile.HasMachineType(record.MachineType) ? record.MachineType : null),
            Disks = [.. spec.Disks.Select(disk => disk with { Source = null })],
        };
    }
}

public enum FreezePolicy
{
    /// <summary>The snapshot is crash-consistent if the filesystems cannot be frozen.</summary>
    IfPossible,

    /// <summary>The snapshot is attempted again until they are frozen, or unused.</summary>
    Required,

    /// <summary>They are not frozen.</summary>
    Never,
}

public enum SnapshotConsistency
{
    /// <summary>The disks are as after a power loss.</summary>
    CrashConsistent,

    /// <summary>The filesystems were frozen throughout.</summary>
    Frozen,

    /// <summary>The VM did not run, or no pod used the claim.</summary>
    Stopped,
}
