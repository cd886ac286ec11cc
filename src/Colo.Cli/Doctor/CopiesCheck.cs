using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Names the volumes and VMs that are down, or lack their protection. A Standby's own check covers its copies.</summary>
internal static class CopiesCheck
{
    public static IEnumerable<Finding> Of(Safety facts)
    {
        Safety.Volume[] volumes = [.. facts.Volumes.Value.Where(volume => IsInUse(volume.Metadata) || AwaitsDeletion(volume))];
        IEnumerable<Finding> doomed =
            from volume in volumes
            where AwaitsDeletion(volume)
            where volume.Metadata.Labels?.ContainsKey(ProvisionedVolumes.Label) != true || volume.Status!.Consumers is [_, ..]
            select Finding.Warning(
                $"The volume {volume.Label} is deleted as soon as nothing uses it: {volume.Status!.Message}",
                "End that use. To keep the data, fill a new volume from this one.",
                $"{CalledAs.Command} status -n {volume.Metadata.Namespace} {volume.Metadata.Name}");
        IEnumerable<Finding> faults =
            from volume in volumes
            let status = volume.Status ?? new()
            where MissingCopies.In(status) is not null || status.Phase is not (VolumePhase.Protected or VolumePhase.SingleCopy)
            group (volume, status) by (Severities.IsDown(status), status.Phase) into alike
            select Describe(alike.First().volume, alike.First().status, Checks.Like(alike.Count() - 1));
        return volumes.Length == 0 ? [] : faults.Concat(doomed).DefaultIfEmpty(Finding.Ok("each volume has its copies in sync"));
    }

    /// <summary>A VM is Protected only while its other node has room for it.</summary>
    public static IEnumerable<Finding> OfVms(Safety facts)
    {
        Safety.Vm[] vms = [.. facts.Vms.Value.Where(vm => IsInUse(vm.Metadata) && vm.Status?.Phase != VmPhase.Stopped)];
        IEnumerable<Finding> faults =
            from vm in vms
            let status = vm.Status ?? new()
            where status.Phase != VmPhase.Protected
            group (vm.Metadata, status) by status.Reason into alike
            select Describe(alike.First().Metadata, alike.First().status, Checks.Like(alike.Count() - 1));
        return vms.Length == 0 ? [] : faults.DefaultIfEmpty(Finding.Ok("each running VM has room on its other node"));
    }

    public static bool IsInUse(ObjectMetadata metadata) => metadata.DeletionTimestamp is null && StandbyNotice.Of(metadata) is null;

    /// <summary>It is still served. That is routine for the volume of a deleted claim, which stays for its snapshots.</summary>
    private static bool AwaitsDeletion(Safety.Volume volume) =>
        volume is { Metadata.DeletionTimestamp: not null, Status.Phase: not VolumePhase.Deleting };

    private static Finding Describe(Safety.Volume volume, ReplicatedVolumeStatus status, string like)
    {
        const string Unprotected = "Follow the runbook ColoVolumeNotProtected.";
        string command = $"{CalledAs.Command} status -n {volume.Metadata.Namespace} {volume.Metadata.Name}";
        return MissingCopies.In(status) is { } missing
            ? Finding.Warning(
                $"The volume {volume.Label} can fail over, but has fewer copies than wanted{like}: {missing}.",
                "Follow the runbook ColoVolumeLacksCopy.",
                command)
            : Severities.IsDown(status)
                ? Finding.Problem($"The volume {volume.Label} is down{like}: {status.Message}", Unprotected, command)
            : Finding.Warning($"The volume {volume.Label} is {status.Phase}{like}: {status.Message}", Unprotected, command);
    }

    private static Finding Describe(ObjectMetadata vm, VmStatus status, string like)
    {
        (string name, string command) = ($"{vm.Namespace}/{vm.Name}", $"{CalledAs.Command} vm status -n {vm.Namespace} {vm.Name}");
        return Severities.IsDown(status)
            ? Finding.Problem($"The VM {name} is down{like}. {status.Message}", "Follow the runbook ColoVmDown.", command)
            : Finding.Warning($"The VM {name} needs attention{like}. {status.Message}", "Follow the runbook ColoVmNotProtected.", command);
    }
}
