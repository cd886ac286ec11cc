using System.Text.Json;
using Colo.Contracts;

namespace Colo.Cli.Local;

/// <summary>A VM in state.json. Its record has a file of its own, which only the control loop writes.</summary>
public sealed record LocalVm(string Uid, ProtectedVirtualMachine Manifest)
{
    public string Name => Manifest.Metadata.Name;

    public LocalVm WithRunning(bool runs) => this with { Manifest = Manifest with { Spec = Manifest.Spec with { Running = runs } } };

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
