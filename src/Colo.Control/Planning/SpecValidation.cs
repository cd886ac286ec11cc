using Colo.Contracts;

namespace Colo.Control;

/// <summary>The API server may have accepted an invalid spec, for example if a rule is newer than the volume.</summary>
public static class SpecValidation
{
    /// <summary>Lists all violations in one sentence. Null if the spec is valid.</summary>
    public static string? OfNew(ReplicatedVolumeSpec spec) =>
        Join(VolumeRules.All.Where(r => !r.Holds(spec)).Select(r => Say(r.Path, r.Message)));

    /// <summary>Validates an existing volume. Skips settings that merely have no effect (<see cref="WithoutEffect"/>).</summary>
    public static string? OfExisting(ReplicatedVolumeSpec spec) =>
        Join(VolumeRules.All.Where(r => !r.ForNewVolumes && !r.Holds(spec)).Select(r => Say(r.Path, r.Message)));

    /// <summary>The settings that an existing volume ignores, or null.</summary>
    /// <param name="replicas">Each replica stays in its original pool, even if the pool is renamed.</param>
    public static UnappliedSpec? WithoutEffect(ReplicatedVolumeSpec spec, IEnumerable<ObservedReplica> replicas)
    {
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
