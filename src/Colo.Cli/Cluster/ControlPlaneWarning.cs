using Colo.Cli.Status;
using Spectre.Console;

namespace Colo.Cli.Cluster;

/// <summary>The warning below a list of volumes. It repeats the operator's condition ControlPlaneSurvives, once for each cause.</summary>
internal static class ControlPlaneWarning
{
    private const int Width = 80;
    private const int MaxListed = 3;

    /// <summary>Omits volumes with one copy, which never fail over.</summary>
    /// <returns>Whole lines, or an empty text.</returns>
    public static string Of(IEnumerable<ClusterVolume> volumes, Func<ClusterVolume, string> nameOf) => Terminal.Capture(
        console =>
        {
            foreach (IGrouping<string?, string> cause in volumes.Where(volume => volume.Status.CurrentSecondary.Length > 0)
                .GroupBy(volume => StatusView.ControlPlaneWarning(volume.Status), nameOf, StringComparer.Ordinal)
                .Where(cause => cause.Key is not null))
            {
                int more = cause.Count() - MaxListed;
                string names = string.Join(", ", cause.Take(MaxListed)) + (more > 0 ? $" and {more} more" : "");
                console.Write(SafeText.Of($"Warning for {names}: {cause.Key}"));
                console.WriteLine();
            }
        },
        Width);
}
