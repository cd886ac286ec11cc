using System.Text.Json;
using Colo.Contracts;

namespace Colo.Cli.Local;

/// <summary>A VM in state.json. Its record has a file of its own, which only the control loop writes.</summary>
public sealed record LocalVm(string Uid, ProtectedVirtualMachine Manifest)
{
    public string Name => Manifest.Metadata.Name;

    public LocalVm WithRunning(bool runs) => this with { Manifest = Manifest with { Spec = Manifest.Spec with { Running = runs } } };

    /// <summary>A restored VM keeps its MAC addresses if its former manifest is applied, as it does in a cluster.</summary>
    public ProtectedVirtualMachine Replace(ProtectedVirtualMachine next)
    {
        Dictionary<string, string> annotations = new(next.Metadata.Annotations?.AsEnumerable() ?? [], StringComparer.Ordinal);
        return Manifest.Metadata.Annotations?.GetValueOrDefault(ProtectedVirtualMachine.MacSeedAnnotation) is { } seed
            && annotations.TryAdd(ProtectedVirtualMachine.MacSeedAnnotation, seed)
            ? next with { Metadata = next.Metadata with { Annotations = annotations } }
            : next;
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
