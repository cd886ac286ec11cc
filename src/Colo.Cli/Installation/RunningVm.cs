using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <param name="Machine">The hardware with which the VM has booted.</param>
internal sealed record RunningVm(ProtectedVirtualMachine Resource, VmInstance Primary, VmMachine Machine)
{
    public ObjectMetadata Metadata => Resource.Metadata;

    public VmNetworkSpec? PodNetwork => Machine.Networks.FirstOrDefault(network => network.IsPodNetwork);

    public static RunningVm Of(ProtectedVirtualMachine vm) => vm.Status?.Record is { Primary: { } primary, Machine: { } machine }
        ? new(vm, primary, machine)
        : throw new CommandException(ExitCode.Failed, $"{vm.Metadata.Name} does not run. {vm.Status?.Message}");
}
