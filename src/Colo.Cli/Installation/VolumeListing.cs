using Colo.Cli.Installation.Cluster;

namespace Colo.Cli.Installation;

/// <param name="Name">As the user gives it. Null means all volumes.</param>
/// <param name="WithPods">True also reads the pods that use their claims.</param>
internal sealed record VolumeSelection(string? Name, bool AllNamespaces, bool WithPods = false);

/// <param name="Outage">Why this status may be outdated, or null.</param>
internal sealed record VolumeListing(IReadOnlyList<ListedVolume> Volumes, Claims Claims, string? Outage = null);

/// <param name="Time">When it happened last.</param>
public sealed record RecordedEvent(DateTimeOffset Time, string Reason, string Message, bool IsWarning = false)
{
    public DateTimeOffset First { get; init; }

    public int Count { get; init; } = 1;

    public string Namespace { get; init; } = "";

    public string Volume { get; init; } = "";

    /// <summary>Empty if it is unknown.</summary>
    public string VolumeUid { get; init; } = "";

    /// <summary>False for an event of a deleted volume that had the same name.</summary>
    public bool IsOf(string? uid) => VolumeUid.Length == 0 || VolumeUid == uid;
}
