namespace Colo.Contracts;

public static class StandbyHold
{
    /// <summary>
    /// Label on a volume, a snapshot or a VM. Names the Standby that keeps it up to date. No guest or pod may start to use it meanwhile.
    /// </summary>
    public const string Label = "colo.dev/standby";

    /// <summary>The name of the Standby that holds an object, or null.</summary>
    public static string? Of(ObjectMetadata metadata) => metadata.Labels?.GetValueOrDefault(Label);
}
