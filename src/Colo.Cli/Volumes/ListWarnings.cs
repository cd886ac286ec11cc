using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Control;
using Spectre.Console;

namespace Colo.Cli.Volumes;

/// <summary>The warnings below a list of volumes. They say what the phases do not show.</summary>
internal static class ListWarnings
{
    private const int Width = 80;
    private const int MaxListed = 3;

    /// <summary>Names each cause once. The control plane does not matter to volumes with one copy, which never fail over.</summary>
    /// <returns>Whole lines, or an empty text.</returns>
    public static string Of(IReadOnlyList<ListedVolume> volumes, Func<ListedVolume, string> nameOf) => Terminal.Capture(
        console =>
        {
            foreach (IGrouping<string?, string> cause in volumes
                .GroupBy(volume => DataDamage.In(volume.Status)?.Message, nameOf, StringComparer.Ordinal)
                .Concat(volumes.GroupBy(CopiesWarning, nameOf, StringComparer.Ordinal))
                .Concat(volumes.Where(volume => volume.Status.CurrentSecondary.Length > 0)
                    .GroupBy(volume => StatusView.ControlPlaneWarning(volume.Status), nameOf, StringComparer.Ordinal))
                .Concat(volumes.GroupBy(StandbyWarning, nameOf, StringComparer.Ordinal))
                .Where(cause => cause.Key is not null))
            {
                int more = cause.Count() - MaxListed;
                string names = string.Join(", ", cause.Take(MaxListed)) + (more > 0 ? $" and {more} more" : "");
                console.Write(SafeText.Of($"Warning for {names}: {cause.Key}"));
                console.WriteLine();
            }
        },
        Width);

    private static string? CopiesWarning(ListedVolume volume) =>
        MissingCopies.In(volume.Status) is { } missing ? $"It can fail over, but has fewer copies than wanted: {missing}" : null;

    /// <summary>The condition's message names its volume, so it would be repeated for each.</summary>
    private static string? StandbyWarning(ListedVolume volume) => StandbyNotice.SupersededIn(volume.Status) is { } superseded
        ? $"Another site {(superseded.Status == "True" ? "has" : "may have")} taken it over, so no VM or pod starts on it."
        : StandbyNotice.Of(volume.Volume?.Metadata);
}
