using System.Net.NetworkInformation;
using Colo.Cli.Manifests;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

internal sealed class LocalManifests(LocalLayout layout) : IManifests
{
    private IReadOnlyList<LocalVolume> Volumes => LocalState.Load(layout)?.Volumes ?? [];

    private IReadOnlyList<LocalVm> Vms => LocalState.Load(layout)?.Vms ?? [];

    public Task<ReplicatedVolume?> FindVolumeAsync(string @namespace, string name, CancellationToken token) =>
        Task.FromResult(Volumes.FirstOrDefault(volume => volume.Name == name)?.Manifest);

    public Task<ProtectedVirtualMachine?> FindVmAsync(string name, CancellationToken token) =>
        Task.FromResult(Vms.Where(vm => vm.Name == name).Select(Describe).FirstOrDefault());

    public Task<string?> ObstacleAsync(ProtectedVirtualMachine vm, CancellationToken token) => Task.FromResult(
        vm.Spec.Networks.Select(network => network.Bridge).OfType<string>()
            .Except(NetworkInterface.GetAllNetworkInterfaces().Select(found => found.Name), StringComparer.Ordinal).FirstOrDefault()
            is { } bridge
            ? $"the VM needs the bridge {bridge}. Create it first"
            : RestoredVms.MacConflict(vm, Vms.Select(Describe)));

    /// <summary>A volume that still waits for the same source is an earlier attempt, which continues.</summary>
    public Task CreateAsync(IReadOnlyList<ReplicatedVolume> volumes, CancellationToken token) =>
        Volumes.FirstOrDefault(known => volumes.Any(wanted => wanted.Metadata.Name == known.Name
            && (wanted.Spec.Source != known.Manifest.Spec.Source
                || layout.RecordOf(known.Uid).Read() is { AwaitsFill: false }))) is { } taken
            ? throw SnapshotNames.VolumeExists(taken.Name)
            : ApplyAsync(new(volumes, []), token);

    public async Task<ProtectedVirtualMachine> CreateAsync(
        ProtectedVirtualMachine vm, IReadOnlyList<ReplicatedVolume> missing, IReadOnlyList<SecretManifest> secrets, TimeSpan timeout,
        CancellationToken token)
    {
        await ApplyAsync(vm.Metadata.Uid is null ? new(missing, [vm]) { Secrets = secrets } : new(missing, []), token);
        return vm;
    }

    public async Task<ProtectedVirtualMachine> ReplaceSpecAsync(
        ProtectedVirtualMachine vm, VmSpec spec, bool isDry, CancellationToken token)
    {
        ManifestSet next = new([], [Vms.First(known => known.Name == vm.Metadata.Name).Manifest with { Spec = spec }]);
        LocalSetup.Check(layout, next);
        await (isDry ? Task.CompletedTask : ApplyAsync(next, token));
        return vm with { Spec = spec };
    }

    private ProtectedVirtualMachine Describe(LocalVm vm) =>
        vm.Manifest with { Metadata = vm.Manifest.Metadata with { Uid = vm.Uid }, Status = new() { Record = vm.LoadRecord(layout) } };

    private Task<LocalState> ApplyAsync(ManifestSet manifests, CancellationToken token) =>
        LocalSetup.ApplyAsync(layout, manifests, foreground: false, restart: false, token);
}
