using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

internal sealed class LocalVms(LocalInstallation local) : IVms
{
    public async Task<ProtectedVirtualMachine> GetAsync(string? name, CancellationToken token) =>
        (await local.CallAsync(new(ControlVerb.GetVm, name), token)).Vms[0];

    public async Task<ProtectedVirtualMachine?> FindAsync(string name, CancellationToken token) =>
        (await ListAsync(null, token)).FirstOrDefault(vm => vm.Metadata.Name == name);

    public async Task<IReadOnlyList<ProtectedVirtualMachine>> ListAsync(string? @namespace, CancellationToken token) =>
        (await local.CallAsync(new(ControlVerb.ListVms), token)).Vms;

    public Task<IReadOnlyList<ProtectedVirtualMachine>> ListWholeAsync(string? @namespace, CancellationToken token) =>
        ListAsync(@namespace, token);

    public async Task<ProtectedVirtualMachine> PatchAsync(ProtectedVirtualMachine vm, JsonObject mergePatch, CancellationToken token) =>
        (await local.CallAsync(new(ControlVerb.PatchVm, vm.Metadata.Name) { Patch = mergePatch }, token)).Vms[0];

    public async Task<IReadOnlyList<RecordedEvent>> EventsAsync(string @namespace, string name, CancellationToken token) =>
        (await local.CallAsync(new(ControlVerb.GetVm, name), token)).VmEvents;

    public async Task<Stream> ConnectAsync(string @namespace, string name, VmChannel channel, CancellationToken token) =>
        await VmAccessSocket.ConnectAsync(local.DirectoryOf(RunningVm.Of(await GetAsync(name, token))), channel, token);
}
