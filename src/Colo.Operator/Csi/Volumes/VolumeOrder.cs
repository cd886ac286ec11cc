using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Grpc.Core;

namespace Colo.Operator.Csi.Volumes;

/// <summary>A valid request for a volume.</summary>
/// <param name="Name">The name of the ReplicatedVolume, which is also its CSI volume ID.</param>
/// <param name="LimitBytes">The largest size that satisfies the request.</param>
/// <param name="PreferredNode">The node of the first pod. Empty if there is none yet.</param>
internal sealed record VolumeOrder(string Name, ReplicatedVolumeSpec Spec, long LimitBytes, string PreferredNode, ObjectKey? Claim)
{
    /// <summary>A smaller ext4 filesystem would consist mostly of its journal.</summary>
    public const long MinBytes = 16 << 20;

    public const string NoAttributesClass =
        "A VolumeAttributesClass is not supported. Create the claim again without volumeAttributesClassName.";

    /// <summary>mkfs.xfs needs 300Mi, and the agent leaves the last 256Ki of a disk outside the filesystem.</summary>
    private const long MinXfsBytes = 301 << 20;

    private const long DefaultBytes = 1 << 30;

    /// <summary>The size of a volume is a multiple of this.</summary>
    private const long GrainBytes = 4096;

    /// <summary>The size that the caller needs. <see cref="Spec"/> may round it up.</summary>
    public long RequiredBytes { get; private init; }

    /// <summary>Null for a block volume.</summary>
    public string? Filesystem { get; private init; }

    /// <exception cref="RpcException">The driver can never fulfil the request.</exception>
    public static VolumeOrder Parse(CreateVolumeRequest request)
    {
        string? fault = request.Name.Length == 0 ? "The name of the volume is missing."
            : request.VolumeCapabilities.Count == 0 ? "The volume capabilities are missing."
            : request.VolumeContentSource is { Volume: null, Snapshot: null or { SnapshotId: "" } } ? "The ID of the source is missing."
            : request.MutableParameters.Count > 0 ? NoAttributesClass
            : WhyUnsupported(request.VolumeCapabilities);
        if (fault is not null)
        {
            throw CsiError.Invalid(fault);
        }

        CapacityRange range = request.CapacityRange ?? new();
        long limitBytes = LimitOf(range);
        bool isXfs = request.VolumeCapabilities.Any(c => c.Mount?.FsType == VolumeCapabilities.Xfs);
        ByteQuantity size = ChooseSize(range.RequiredBytes, limitBytes, isXfs ? MinXfsBytes : MinBytes);
        Topology? preferred = request.AccessibilityRequirements?.Preferred.FirstOrDefault();
        string node = preferred?.Segments.GetValueOrDefault(CsiDriver.TopologyKey) ?? "";
        ObjectKey? claim = request.Parameters.TryGetValue(ClassParameters.ClaimNamespace, out string? claimNamespace)
            && request.Parameters.TryGetValue(ClassParameters.ClaimName, out string? claimName)
            ? new ObjectKey(claimNamespace, claimName)
            : null;
        ReplicatedVolumeSpec spec = ParseSpec(request.Parameters, size) with
        {
            Source = new()
            {
                Volume = request.VolumeContentSource?.Volume?.VolumeId,
                Snapshot = request.VolumeContentSource?.Snapshot?.SnapshotId,
            },
        };
        return new(ToObjectName(request.Name), spec, limitBytes, node, claim)
        {
            RequiredBytes = range.RequiredBytes,
            Filesystem = request.VolumeCapabilities[0].Mount is { } mount ? StorageResources.FilesystemOrDefault(mount.FsType) : null,
        };
    }

    /// <exception cref="RpcException">A parameter or the size is not allowed.</exception>
    public static ReplicatedVolumeSpec ParseSpec(IEnumerable<KeyValuePair<string, string>> parameters, ByteQuantity size)
    {
        try
        {
            return ClassParameters.ToSpec(parameters, size);
        }
        catch (ClassParameterException e)
        {
            throw CsiError.Of(e.IsSize ? StatusCode.OutOfRange : StatusCode.InvalidArgument, e.Message);
        }
    }

    /// <summary>The size to which a volume must grow.</summary>
    /// <exception cref="RpcException">No volume can have such a size.</exception>
    public static ByteQuantity ParseExpansion(CapacityRange? range)
    {
        if (range is not { RequiredBytes: > 0 })
        {
            throw CsiError.Invalid("The capacity range must name the required bytes.");
        }

        return range.RequiredBytes <= VolumeRules.MaxSizeBytes
            ? ChooseSize(range.RequiredBytes, LimitOf(range), GrainBytes)
            : throw CsiError.Of(
                StatusCode.OutOfRange, $"The size must be at most {new ByteQuantity(VolumeRules.MaxSizeBytes)}. Request less storage.");
    }

    public static string? WhyUnsupported(IEnumerable<VolumeCapability> capabilities) =>
        capabilities.Select(VolumeCapabilities.WhyUnsupported).FirstOrDefault(reason => reason is not null);

    public VolumeOrder From(SourceSpec source) => this with { Spec = Spec with { Source = source } };

    /// <summary>Returns null if an existing volume with this spec fulfils the request.</summary>
    public string? WhyUnfulfilledBy(ReplicatedVolumeSpec existing) =>
        existing.Size.Bytes < RequiredBytes || existing.Size.Bytes > LimitBytes ? $"it has the size {existing.Size}"
        : existing.Source != Spec.Source && !IsRedirectedClone(existing) ? "it has another source"
        : ClassParameters.FirstDifference(existing, Spec) is { } parameter ? $"it has another value of {parameter}"
        : null;

    private bool IsRedirectedClone(ReplicatedVolumeSpec existing) =>
        Spec.Source.Volume is not null && existing.Source.Snapshot == CloneSnapshots.NameOf(Name);

    private static long LimitOf(CapacityRange range) =>
        range.RequiredBytes < 0 || range.LimitBytes < 0 ? throw CsiError.Invalid("The capacity range must not be negative.")
        : range.LimitBytes == 0 ? long.MaxValue
        : range.LimitBytes;

    private static ByteQuantity ChooseSize(long requiredBytes, long limitBytes, long minBytes)
    {
        long wantedBytes = requiredBytes > 0 ? requiredBytes : Math.Min(DefaultBytes, limitBytes / GrainBytes * GrainBytes);

        // The upper bound only prevents an overflow. The rules of the spec reject such a size.
        ByteQuantity size = new((Math.Clamp(wantedBytes, minBytes, ByteQuantity.MaxPlainBytes) + GrainBytes - 1) / GrainBytes * GrainBytes);
        return size.Bytes <= limitBytes
            ? size
            : throw CsiError.Of(
                StatusCode.OutOfRange, $"The volume needs {size}, which is above the storage limit. Raise or remove the limit.");
    }

    /// <summary>CSI allows any text as a name. Kubernetes uses pvc-UID, which stays as it is.</summary>
    public static string ToObjectName(string name) =>
        VolumeRules.IsName(name) ? name : "csi-" + Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(name)).AsSpan(..20));
}
