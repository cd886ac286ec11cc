using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>What an installation must know about a VM that returns to a snapshot.</summary>
internal static class RestoredVms
{
    /// <summary>Annotation on a VM. It ran before its revert, and is started again afterwards.</summary>
    private const string RanAnnotation = "colo.dev/ran-before-revert";

    /// <summary>The annotations that keep a VM from booting during its revert. Null removes them.</summary>
    public static Dictionary<string, string?> Guard(string? snapshot, bool ran) =>
        new(StringComparer.Ordinal) { [ProtectedVirtualMachine.RevertAnnotation] = snapshot, [RanAnnotation] = ran ? "true" : null };

    public static bool Ran(ProtectedVirtualMachine vm) => vm.ShouldRun || vm.Metadata.Annotations?.ContainsKey(RanAnnotation) == true;

    public static bool IsReverting(ProtectedVirtualMachine vm) =>
        vm.Metadata.Annotations?.ContainsKey(ProtectedVirtualMachine.RevertAnnotation) == true;

    /// <summary>A clone has no seed, because its addresses follow from its future UID.</summary>
    public static string? MacConflict(ProtectedVirtualMachine vm, IEnumerable<ProtectedVirtualMachine> all)
    {
        string? seed = vm.Metadata.Annotations?.GetValueOrDefault(ProtectedVirtualMachine.MacSeedAnnotation);
        string[] macs = [.. vm.Spec.Networks.Where(network => !network.IsPodNetwork && seed is not null).Select(n => n.MacWith(seed!))];
        foreach (ProtectedVirtualMachine other in all)
        {
            if (other.Spec.Running && (other.Metadata.Namespace, other.Metadata.Name) != (vm.Metadata.Namespace, vm.Metadata.Name)
                && other.Spec.Networks.Select(n => n.MacWith(other.MacSeed)).Intersect(macs, StringComparer.Ordinal).FirstOrDefault()
                    is { } mac)
            {
                return $"the VM {other.Metadata.Namespace}/{other.Metadata.Name} runs with the MAC address {mac}. "
                    + "Stop it, or use `vm clone`";
            }
        }

        return null;
    }
}
