using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Names each volume that can fail over, but lacks its third copy. It is silent if there is none.</summary>
internal static class CopiesCheck
{
    public static IEnumerable<Finding> Of(InstalledObjects installation) =>
        from volume in DamageCheck.VolumesOf(installation)
        let missing = MissingCopies.In(volume.Status ?? new())
        where missing is not null
        select Finding.Warning(
            $"The volume {volume.Metadata.Namespace}/{volume.Metadata.Name} can fail over, but has fewer copies than wanted: {missing}.",
            "Follow the runbook ColoVolumeLacksCopy.",
            $"{CalledAs.Command} status -n {volume.Metadata.Namespace} {volume.Metadata.Name}");
}
