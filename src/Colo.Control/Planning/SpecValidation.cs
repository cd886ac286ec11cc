using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// What in a spec cannot be done. An API server may have accepted it: an old one evaluates no rules, and a rule may be younger than the
/// volume.
/// </summary>
public static class SpecValidation
{
    /// <summary>Every broken rule in one sentence; null: none.</summary>
    public static string? OfNew(ReplicatedVolumeSpec spec) =>
        Join(VolumeRules.All.Where(r => !r.Holds(spec)).Select(r => Say(r.Path, r.Message)));

    /// <summary>The same for a volume that exists, without what only has no effect (<see cref="WithoutEffect"/>).</summary>
    public static string? OfExisting(ReplicatedVolumeSpec spec) =>
        Join(VolumeRules.All.Where(r => !r.ForNewVolumes && !r.Holds(spec)).Select(r => Say(r.Path, r.Message)));

    /// <summary>What an existing volume goes on without; null: nothing.</summary>
    /// <param name="spec">Of the volume.</param>
    /// <param name="diskSize">Null: not known.</param>
    /// <param name="replicas">Its copies. Each stays in the pool where it was made, also if that pool gets another name.</param>
    public static UnappliedSpec? WithoutEffect(ReplicatedVolumeSpec spec, ByteQuantity? diskSize, IEnumerable<ObservedReplica> replicas)
    {
        VolumeChangeRule size = VolumeRules.SizeChange;
        if (diskSize is { } made && !size.Holds(spec with { Size = made }, spec))
        {
            return new(UnappliedSpec.ResizeNotSupported, $"{Say(size.Path, size.Message)} ({made})");
        }

        return Join([
            .. VolumeRules.All.Where(r => r.ForNewVolumes && !r.Holds(spec)).Select(r => Say(r.Path, r.Message)),
            .. replicas.Where(r => r.Pool is { Length: > 0 } pool && pool != spec.StoragePool)
                .Select(r => $"spec.storagePool is '{spec.StoragePool}', and the copy on {r.Node} stays in pool '{r.Pool}'"),
        ]) is { } ignored
            ? new(UnappliedSpec.NotSupported, ignored)
            : null;
    }

    private static string Say(string path, string message) => $"spec.{path} {message}";

    private static string? Join(IEnumerable<string> faults) =>
        string.Join("; ", faults.Distinct(StringComparer.Ordinal)) is { Length: > 0 } all ? all : null;
}
