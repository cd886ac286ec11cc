using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Cli.Doctor;

/// <summary>Names each volume with damaged blocks. It is silent if there is none.</summary>
internal static class DamageCheck
{
    public static ResourceType<Volume> Type =>
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolume.Plural, VolumeDocument.JsonOptions);

    /// <summary>Omits the spec, so that one tenant's invalid spec does not prevent the check.</summary>
    public sealed record Volume(ObjectMetadata Metadata, ReplicatedVolumeStatus? Status = null);

    public static IEnumerable<Finding> Of(InstalledObjects installation) => VolumesOf(installation).Select(FaultOf).OfType<Finding>();

    public static IEnumerable<Volume> VolumesOf(InstalledObjects installation) =>
        installation.Served.OrNull?.Contains(Type.Plural, StringComparer.Ordinal) == true ? installation.Volumes.Value : [];

    private static Finding? FaultOf(Volume volume)
    {
        (string space, string name) = (volume.Metadata.Namespace, volume.Metadata.Name);
        return DataDamage.In(volume.Status) switch
        {
            null => null,
            { Reason: ConditionReason.NoGoodCopy } damage => Finding.Problem(
                $"In the volume {space}/{name}, {damage.Message}.",
                "Follow the runbook ColoVolumeDamaged. The status lists the ranges of each copy.",
                $"{CalledAs.Command} status -n {space} {name}"),
            var damage => Finding.Warning(
                $"In the volume {space}/{name}, {damage.Message}.", "Verify it.", $"{CalledAs.Command} verify -n {space} {name}"),
        };
    }
}
