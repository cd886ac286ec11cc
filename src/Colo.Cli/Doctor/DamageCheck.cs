using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Doctor;

/// <summary>Names each volume with damaged blocks. It is silent if there is none.</summary>
internal static class DamageCheck
{
    public static IEnumerable<Finding> Of(Safety facts) => facts.Volumes.Value.Select(FaultOf).OfType<Finding>();

    private static Finding? FaultOf(Safety.Volume volume)
    {
        (string space, string name) = (volume.Metadata.Namespace, volume.Metadata.Name);
        return DataDamage.In(volume.Status) switch
        {
            null => null,
            { Reason: ConditionReason.NoGoodCopy } damage => Finding.Problem(
                $"In the volume {volume.Label}, {damage.Message}.",
                "Follow the runbook ColoVolumeDamaged. The status lists the ranges of each copy.",
                $"{CalledAs.Command} status -n {space} {name}"),
            var damage => Finding.Warning(
                $"In the volume {volume.Label}, {damage.Message}.", "Verify it.", $"{CalledAs.Command} verify -n {space} {name}"),
        };
    }
}
