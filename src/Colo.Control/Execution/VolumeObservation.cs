using Colo.Contracts;

namespace Colo.Control;

/// <summary>The record and the agents' reports, as one reconcile observed them.</summary>
/// <param name="RecordFault">Why the record could not be read; then nothing may be decided.</param>
public sealed record VolumeObservation(
    VolumeRecord? Record, string? RecordFault, IReadOnlyList<ObservedReplica> Replicas, IReadOnlyDictionary<string, ObservedAgent> Agents)
{
    /// <summary>Null: the agent is unreachable or holds no replica.</summary>
    public VolumeStatus? StatusOf(string node) => Agents.GetValueOrDefault(node)?.Volume;
}
