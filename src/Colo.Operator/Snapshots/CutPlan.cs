using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>The next step for a group of snapshots. A snapshot without a group is a group of one.</summary>
/// <param name="Members">The members that the step concerns, ordered by name. None of them has an ID.</param>
internal sealed record CutPlan(IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> Members)
{
    /// <summary>
    /// Annotation on a snapshot. The IDs of its whole group as UID=ID, separated by commas. It is written together with the member's own
    /// ID, so that a new operator gives the other members the same point in time.
    /// </summary>
    public const string GroupIdsAnnotation = "colo.dev/group-ids";

    public SnapshotObstacle? Obstacle { get; private init; }

    /// <summary>By UID, the IDs of an attempt that another member has recorded. Without them and an obstacle, the group is cut.</summary>
    public IReadOnlyDictionary<string, string>? Ids { get; private init; }

    /// <summary>The annotations about the VM that were recorded with those IDs.</summary>
    public IReadOnlyDictionary<string, string?> Facts { get; private init; } = new Dictionary<string, string?>(StringComparer.Ordinal);

    public static CutPlan Of(IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> group)
    {
        Resource<ReplicatedVolumeSnapshot>[] waiting =
            [.. group.Where(member => member.AwaitsCut()).OrderBy(member => member.Key.Name, StringComparer.Ordinal)];
        if (group.FirstOrDefault(other => waiting.Any(member => IdsIn(other).ContainsKey(member.Uid))) is { } first)
        {
            Dictionary<string, string> recorded = IdsIn(first);
            return new([.. waiting.Where(member => recorded.ContainsKey(member.Uid))])
            {
                Ids = recorded,
                Facts = new[] { VmDefinition.Annotation, ReplicatedVolumeSnapshot.ConsistencyAnnotation }
                    .ToDictionary(key => key, first.AnnotatedWith, StringComparer.Ordinal),
            };
        }

        return new(waiting) { Obstacle = waiting.Length == 0 ? null : ObstacleOf(waiting, group.Count(member => !member.IsBeingDeleted)) };
    }

    public static string Format(IReadOnlyDictionary<string, string> ids) => string.Join(',', ids.Select(id => $"{id.Key}={id.Value}"));

    private static Dictionary<string, string> IdsIn(Resource<ReplicatedVolumeSnapshot> member) =>
        (member.AnnotatedWith(GroupIdsAnnotation) ?? "").Split(',').Select(entry => entry.Split('='))
        .Where(parts => parts.Length == 2 && SnapshotIdentity.IsId(parts[1]))
        .DistinctBy(parts => parts[0], StringComparer.Ordinal)
        .ToDictionary(parts => parts[0], parts => parts[1], StringComparer.Ordinal);

    private static SnapshotObstacle? ObstacleOf(Resource<ReplicatedVolumeSnapshot>[] waiting, int count)
    {
        (string? name, int size) = (waiting[0].Value.Spec.Group, waiting[0].Value.Spec.GroupSize);
        string? fault = count > waiting.Length ? "was taken without this snapshot. Create it again with another group"
            : waiting.Any(member => member.Value.Spec.GroupSize != size) ? "has members with different values of groupSize"
            : waiting.DistinctBy(member => (member.Value.Spec.Vm, member.Value.Spec.Freeze)).Count() > 1
                ? "has members with different values of vm or freeze"
            : count > size ? $"has {count} members, but groupSize is {size}"
            : waiting.DistinctBy(member => member.Value.Spec.Volume, StringComparer.Ordinal).Count() < count ? "names a volume twice"
            : null;
        return fault is not null ? new(SnapshotReason.InvalidGroup, $"the group {name} {fault}")
            : count < size ? new(SnapshotReason.GroupIncomplete, $"the group {name} has {count} of its {size} members")
            : null;
    }
}
