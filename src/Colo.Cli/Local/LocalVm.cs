using System.Text.Json;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Local;

/// <summary>A VM in state.json. Its record has a file of its own, which only the control loop writes.</summary>
public sealed record LocalVm(string Uid, ProtectedVirtualMachine Manifest)
{
    public string Name => Manifest.Metadata.Name;

    /// <param name="annotations">Null removes one.</param>
    public LocalVm With(bool runs, IReadOnlyDictionary<string, string?>? annotations) => this with
    {
        Manifest = Annotated(Manifest, annotations?.AsEnumerable() ?? []) with { Spec = Manifest.Spec with { Running = runs } },
    };

    /// <summary>The annotations of a restore or a revert stay if a manifest without them is applied, as they do in a cluster.</summary>
    public ProtectedVirtualMachine Replace(ProtectedVirtualMachine next) => Annotated(
        next,
        from key in VmRevertCommand.Guard(null, ran: false).Keys.Append(ProtectedVirtualMachine.MacSeedAnnotation)
        where next.Metadata.Annotations?.ContainsKey(key) != true && Manifest.Metadata.Annotations?.ContainsKey(key) == true
        select KeyValuePair.Create<string, string?>(key, Manifest.Metadata.Annotations![key]));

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

    private static ProtectedVirtualMachine Annotated(ProtectedVirtualMachine vm, IEnumerable<KeyValuePair<string, string?>> changes)
    {
        foreach ((string key, string? value) in changes)
        {
            Dictionary<string, string> all = new(vm.Metadata.Annotations?.Where(pair => pair.Key != key) ?? [], StringComparer.Ordinal);
            _ = value is not null && all.TryAdd(key, value);
            vm = vm with { Metadata = vm.Metadata with { Annotations = all.Count > 0 ? all : null } };
        }

        return vm;
    }
}
