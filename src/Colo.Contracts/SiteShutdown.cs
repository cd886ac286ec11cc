using System.Text.Json;

namespace Colo.Contracts;

/// <summary>
/// A request to shut the site down. It is stored in a Lease in the operator's namespace, and its times count from the creation of that
/// Lease. So the clock of the machine that sends it does not matter. The site is shut down while such a Lease exists.
/// </summary>
/// <param name="Deadline">Time within which all VMs are off.</param>
/// <param name="ResumeAfter">Time from the deadline until the shutdown ends although the power has not failed.</param>
/// <param name="WaitForNodes">Time for which the end of the shutdown waits for the nodes that have not returned.</param>
/// <param name="BootIds">The boot ID of each node.</param>
public sealed record SiteShutdown(
    Duration Deadline, Duration ResumeAfter, Duration WaitForNodes, IReadOnlyDictionary<string, string> BootIds)
{
    /// <summary>Label on a Lease in the operator's namespace. The site is shut down while such a Lease exists.</summary>
    public const string Label = "colo.dev/site-shutdown";

    /// <summary>Annotation on the Lease of a site's shutdown. Its times, and the boot IDs of the nodes.</summary>
    public const string RequestAnnotation = "colo.dev/site-request";

    /// <summary>The nodes that were offline already. The start of the site does not wait for them.</summary>
    public IReadOnlyList<string> Offline { get; init; } = [];

    /// <summary>A forced power-off must reach the kubelet, and the volumes must report it.</summary>
    private static readonly TimeSpan LongestMargin = TimeSpan.FromSeconds(10);

    /// <summary>The part of the deadline that the guests get.</summary>
    public TimeSpan TimeForGuests() => Deadline.Value - new[] { Deadline.Value / 4, LongestMargin }.Min();

    /// <summary>Null if the annotation is missing or invalid.</summary>
    public static SiteShutdown? Read(IDictionary<string, string>? annotations)
    {
        try
        {
            return annotations?.TryGetValue(RequestAnnotation, out string? text) == true
                && VolumeDocument.FromJson<SiteShutdown>(text) is { BootIds: not null, Offline: not null } request
                && new[] { request.Deadline, request.ResumeAfter, request.WaitForNodes }.All(time => time <= Longest)
                ? request
                : null;
        }
        catch (JsonException)
        {
            return null;
        }
    }

    /// <summary>No UPS lasts longer.</summary>
    public static Duration Longest => new(TimeSpan.FromDays(7));
}
