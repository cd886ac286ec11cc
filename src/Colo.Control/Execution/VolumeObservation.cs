using Colo.Contracts;

namespace Colo.Control;

/// <param name="RecordFault">The error from reading the record. If it is set, no decision may be made.</param>
public sealed record VolumeObservation(
    VolumeRecord? Record, string? RecordFault, IReadOnlyList<ObservedReplica> Replicas, IReadOnlyDictionary<string, ObservedAgent> Agents)
{
    /// <summary>A timestamp from before the first report was fetched.</summary>
    public long StartedAt { get; init; }

    /// <summary>The record has changed since it was last read or written. The reports may be from before that change.</summary>
    public bool HasNewRecord { get; init; }

    /// <inheritdoc cref="VolumeInput.Fronts"/>
    public IReadOnlyList<ObservedFront> Fronts { get; init; } = [];

    /// <summary>The reports of the record's secondaries that answer.</summary>
    public IReadOnlyList<VolumeStatus> SecondaryReports =>
        [.. Record?.Secondaries.Select(c => StatusOf(c.Node)).OfType<VolumeStatus>() ?? []];

    public VolumeStatus? StatusOf(string node) => Agents.GetValueOrDefault(node)?.Volume;
}
