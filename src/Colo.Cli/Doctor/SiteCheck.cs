using Colo.Cli.Installation.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>It is silent unless the site is shut down.</summary>
internal static class SiteCheck
{
    public static IEnumerable<Finding> Of(InstalledObjects installation) => installation.Leases.OrNull?.Any(SiteClient.IsShutdown) == true
        ?
        [
            Finding.Problem(
                "The site is shut down, so no VM boots and no lost node causes a failover.",
                "It starts by itself when its nodes have rebooted. If the shutdown was called off, start it.",
                $"{CalledAs.Command} site start"),
        ]
        : [];
}
