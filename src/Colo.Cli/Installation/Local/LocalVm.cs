using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>A VM in state.json. Its record has a file of its own, which only the control loop writes.</summary>
public sealed record LocalVm(string Uid, ProtectedVirtualMachine Manifest)
{
    public string Name => Manifest.Metadata.Name;

    /// <summary>Why this VM must not get that spec, or null.</summary>
    public static string? FaultOf(VmSpec next, VmSpec? old, IEnumerable<LocalVm> others) =>
        VmRules.Changes.FirstOrDefault(rule => old is not null && !rule.Holds(old, next)) is { } broken
            ? $"spec.{broken.Path} {broken.Message}"
            : LocalNetworks.FaultOf(next, old, others.Select(other => other.Manifest));

    /// <summary>Only a change of the protection can break a rule. A stored VM may be older than a rule, and must still stop.</summary>
    public LocalVm Patched(JsonObject patch, IEnumerable<LocalVm> all)
    {
        ProtectedVirtualMachine next = MergePatch.Apply(Manifest, patch);
        next = next.Metadata.Annotations is { Count: 0 } ? next with { Metadata = next.Metadata with { Annotations = null } } : next;
        IEnumerable<LocalVm> others = all.Where(vm => vm.Uid != Uid);
        return next.Spec.Protection != Manifest.Spec.Protection
            && (VmRules.FaultsOf(next.Spec).FirstOrDefault() ?? FaultOf(next.Spec, Manifest.Spec, others)) is { } fault
            ? throw new CommandException(ExitCode.Failed, $"{Name}: {fault}")
            : this with { Manifest = next };
    }

    /// <summary>The annotations of a restore or a revert stay if a manifest without them is applied, as they do in a cluster.</summary>
    public ProtectedVirtualMachine Replace(ProtectedVirtualMachine next)
    {
        Dictionary<string, string> all = new(next.Metadata.Annotations?.AsEnumerable() ?? [], StringComparer.Ordinal);
        foreach (string key in RestoredVms.Guard(null, ran: false).Keys.Append(ProtectedVirtualMachine.MacSeedAnnotation))
        {
            _ = Manifest.Metadata.Annotations?.GetValueOrDefault(key) is { } kept && all.TryAdd(key, kept);
        }

        return all.Count == 0 ? next : next with { Metadata = next.Metadata with { Annotations = all } };
    }

    public VmRecord LoadRecord(LocalLayout layout)
    {
        try
        {
            return VolumeDocument.FromJson<VmRecord>(File.ReadAllText(layout.VmRecord(Uid)));
        }
        catch (FileNotFoundException)
        {
            return new();
        }
        catch (JsonException e)
        {
            throw new CommandException(ExitCode.Failed, $"{layout.VmRecord(Uid)}: {e.Message}");
        }
    }
}
