using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Vms;

internal sealed class SnapshotVms(VmWatch watch, TimeProvider time) : ISnapshotVms
{
    public string Describe(ObjectKey vm, IEnumerable<string> volumes)
    {
        ProtectedVirtualMachine found = Require(vm);
        string[] disks = [.. found.VolumeNames().Order(StringComparer.Ordinal)];
        if (!disks.SequenceEqual(volumes.Order(StringComparer.Ordinal), StringComparer.Ordinal))
        {
            throw Unusable(vm, $"has the volumes {string.Join(", ", disks)}, but the group has others");
        }

        if (found.Metadata.Annotations?.ContainsKey(ProtectedVirtualMachine.RevertAnnotation) == true)
        {
            throw Unusable(vm, "is being reverted");
        }

        string text = VmDefinition.Of(
            found,
            name => watch.Cluster.Volume(new(vm.Namespace, name))?.Value.Spec ?? throw Unusable(vm, $"lacks the volume {name}")).Encode();
        return text.Length <= VmDefinition.MaxEncodedLength
            ? text
            : throw Unusable(vm, "is too large for a snapshot. Move its data for cloud-init into a Secret");
    }

    public async Task<(SnapshotConsistency State, string? Fault)> CutAsync(
        ObjectKey vm, FreezePolicy policy, Func<Task> cut, CancellationToken token)
    {
        ProtectedVirtualMachine found = Require(vm);
        VmRecord record = found.Status?.Record ?? new();
        if ((record.Primary ?? record.Secondary) is null || policy == FreezePolicy.Never)
        {
            await cut();
            bool isStopped = !found.Spec.Running && found.Status?.Phase == VmPhase.Stopped
                && watch.Vm(vm)?.Metadata.Generation == found.Metadata.Generation;
            return isStopped ? (SnapshotConsistency.Stopped, null) : Unfrozen(policy, "it does not run, but is not stopped");
        }

        IAgents agents = new VolumeAgents(
            watch.Cluster.Agents, [.. record.Machine!.Disks.Select(disk => new VolumeId(vm.Namespace, disk.Volume, disk.Uid))]);
        GuestFreeze freeze = new(agents, found.Metadata.Uid!, (record.Primary ?? record.Secondary)!, record.Machine, time);
        string? fault = await freeze.BeginAsync(token);
        try
        {
            await (fault is null || policy != FreezePolicy.Required ? cut() : Task.CompletedTask);
        }
        finally
        {
            fault ??= await freeze.EndAsync(token);
        }

        return fault is null ? (SnapshotConsistency.Frozen, null) : Unfrozen(policy, fault);
    }

    private static (SnapshotConsistency, string?) Unfrozen(FreezePolicy policy, string fault) => policy == FreezePolicy.Required
        ? throw new SnapshotException(SnapshotReason.NotFrozen, $"spec.freeze is Required, but the guest is not frozen: {fault}")
        : (SnapshotConsistency.CrashConsistent, policy == FreezePolicy.Never ? null : fault);

    private static SnapshotException Unusable(ObjectKey vm, string why) => new(SnapshotReason.VmUnusable, $"the VM {vm.Name} {why}");

    private ProtectedVirtualMachine Require(ObjectKey vm) => watch.Vm(vm)?.Value ?? throw Unusable(vm, "does not exist");
}
