namespace Colo.Contracts;

/// <summary>Reads the list of copies from a status, like <see cref="VolumeRecord.Secondaries"/> from a record.</summary>
public static class StatusCopies
{
    /// <summary>Copies in sync come first. The target of a move is included.</summary>
    public static IReadOnlyList<SecondaryCopy> Secondaries(this ReplicatedVolumeStatus status)
    {
        SecondaryCopy[] listed = [new(status.CurrentSecondary, status.SecondaryState), .. status.OtherSecondaries ?? []];
        SecondaryCopy next = new(status.NextSecondary ?? "", SecondaryState.Syncing);
        return [.. listed.Append(next).Where(copy => copy.Node is { Length: > 0 }).DistinctBy(copy => copy.Node, StringComparer.Ordinal)];
    }

    /// <summary>The nodes of the secondaries that can take over.</summary>
    public static IEnumerable<string> Candidates(this ReplicatedVolumeStatus status) =>
        status.Secondaries().Where(copy => copy.State == SecondaryState.InSync).Select(copy => copy.Node);

    /// <summary>The nodes that the record names, the primary first. Empty until the volume is placed.</summary>
    public static IEnumerable<string> Nodes(this ReplicatedVolumeStatus status) =>
        status.Secondaries().Select(copy => copy.Node).Prepend(status.CurrentPrimary).Where(node => node.Length > 0);
}
