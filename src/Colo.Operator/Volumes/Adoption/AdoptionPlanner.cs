using Colo.Contracts;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes.Adoption;

/// <param name="ReportedUids">The UIDs of the copies that agents report under the volume's namespace and name.</param>
internal sealed record AdoptionInput(ReplicatedVolume Volume, IReadOnlyCollection<string> ReportedUids)
{
    /// <summary>The volume is named after the UID of a claim that it served before. No other volume can have had that name.</summary>
    public bool IsOfFormerClaim { get; init; }

    /// <summary>The annotation names the data of a living volume with another name, whose manifest was used as a template.</summary>
    public bool IsFromTemplate { get; init; }

    /// <summary>Those of <see cref="ReportedUids"/> that another volume has, or that a node reports under other names.</summary>
    public IReadOnlyCollection<string> DisputedUids { get; init; } = [];

    /// <summary>See <see cref="UnreadPools"/>.</summary>
    public IReadOnlyList<string> UnreadNodes { get; init; } = [];
}

internal abstract record AdoptionPlan
{
    /// <summary>The volume is new, or its UID is settled.</summary>
    public sealed record Proceed : AdoptionPlan;

    /// <summary>The object's signs of former copies are removed.</summary>
    public sealed record StartEmpty : AdoptionPlan;

    public sealed record Adopt(string Uid) : AdoptionPlan;

    /// <param name="Message">Never names a UID, because the UID gives access to the copies.</param>
    public sealed record Wait(string Message) : AdoptionPlan;
}

/// <summary>
/// Decides which data an object stands for. After an adoption the volume has copies but no record, and the recovery of a lost record
/// decides which copy is current.
/// </summary>
internal static class AdoptionPlanner
{
    /// <summary>A cheap test that holds for every volume in ordinary use.</summary>
    public static bool IsSettled(ReplicatedVolume volume) =>
        volume.Metadata.DeletionTimestamp is not null || (HasRecord(volume) && (RequestedUid(volume) ?? volume.DataUid) == volume.DataUid);

    public static string? RequestedUid(ReplicatedVolume volume) =>
        volume.Metadata.Annotations?.GetValueOrDefault(VolumeIdentity.Annotation);

    public static bool HasRecord(ReplicatedVolume volume) => volume.Status?.RecordRevision is not null;

    public static AdoptionPlan Plan(AdoptionInput input) => Choose(input) switch
    {
        AdoptionPlan.Adopt adopt when input.DisputedUids.Contains(adopt.Uid) => new AdoptionPlan.Wait(
            "a node reports copies under this namespace and name, but another volume or node gives them other names. "
            + $"An administrator must find the node that is wrong. Otherwise {WayOut(input)}"),
        var plan => plan,
    };

    private static AdoptionPlan Choose(AdoptionInput input)
    {
        ReplicatedVolume volume = input.Volume;
        if (volume.Status?.AdoptedUid is { } adopted)
        {
            // Until the record is rebuilt, further nodes may report a copy.
            return HasRecord(volume) ? new AdoptionPlan.Proceed() : AdoptIfFound(input, adopted);
        }

        // An edit of the annotation never takes a volume away from its own copies.
        string? requested = RequestedUid(volume);
        if (requested == volume.DataUid || input.ReportedUids.Contains(volume.DataUid))
        {
            return new AdoptionPlan.Proceed();
        }

        if (requested == VolumeIdentity.None || input.IsFromTemplate)
        {
            return HasRecord(volume) ? new AdoptionPlan.Proceed() : new AdoptionPlan.StartEmpty();
        }

        return requested is null ? PlanByName(input) : AdoptIfFound(input, requested);
    }

    private static AdoptionPlan PlanByName(AdoptionInput input)
    {
        bool hadCopies = input.IsOfFormerClaim || input.Volume.Metadata.Finalizers?.Any(VolumeFinalizers.IsOfNode) == true;
        return input.ReportedUids.Count switch
        {
            1 when input.IsOfFormerClaim => new AdoptionPlan.Adopt(input.ReportedUids.Single()),
            > 0 => new AdoptionPlan.Wait(
                "the nodes hold copies of a former volume with this name. To use them, an administrator runs "
                + $"`{CommandFor(input)}`. To start with an empty disk, add --empty"),
            _ when hadCopies => Missing(input),
            _ when input.UnreadNodes.Count >= FewestCopiesOf(input.Volume.Spec) => new AdoptionPlan.Wait(
                $"the pools of {string.Join(" and ", input.UnreadNodes.Take(2))} cannot be read yet, "
                + "and may hold a former volume with this name. "
                + $"If this volume is new, `{CommandFor(input)} --empty` starts it now"),
            _ => new AdoptionPlan.Proceed(),
        };
    }

    private static AdoptionPlan AdoptIfFound(AdoptionInput input, string uid) =>
        input.ReportedUids.Contains(uid) ? new AdoptionPlan.Adopt(uid) : Missing(input);

    private static AdoptionPlan.Wait Missing(AdoptionInput input) => new(
        "this object was restored, but no agent reports its copies under this namespace and name. Start their nodes and mount their "
        + $"pools. If the data is gone, {WayOut(input)}");

    private static string WayOut(AdoptionInput input) =>
        input.Volume.Status?.AdoptedUid is null ? $"`{CommandFor(input)} --empty` starts with an empty disk" : "delete the volume";

    /// <summary>A volume that wants three copies starts with two, so its predecessor may have had no more.</summary>
    public static int FewestCopiesOf(ReplicatedVolumeSpec spec) => Math.Min(spec.Replicas, 2);

    private static string CommandFor(AdoptionInput input) =>
        $"kubectl colo adopt -n {input.Volume.Metadata.Namespace} {input.Volume.Metadata.Name}";
}
