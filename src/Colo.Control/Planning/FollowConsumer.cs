using Colo.Contracts;

namespace Colo.Control;

/// <summary>Moves the primary to the node of the volume's only consumer, so that reads need no network.</summary>
internal static class FollowConsumer
{
    /// <summary>A short job, or a node that has just returned, is not worth the pause of a switchover.</summary>
    public static readonly TimeSpan Delay = TimeSpan.FromSeconds(10);

    /// <summary>The move is optional, so a switchover that keeps failing is given up after this time.</summary>
    public static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(15);

    /// <summary>Between two attempts for one grant. A failing disk or agent would otherwise move the primary back and forth.</summary>
    public static readonly TimeSpan RetryInterval = TimeSpan.FromMinutes(10);

    /// <summary>The time until the switchover is due. Zero: it is due. Null: the primary stays.</summary>
    public static TimeSpan? DueIn(VolumeInput input, VolumeRecord record)
    {
        if (record.Consumers is not [var only] || !record.IsInSync(only.Node) || only.Node == record.NextSecondary)
        {
            return null;
        }

        bool usesGrant = input.Fronts.Any(f => f.Node == only.Node && f.Uses(only));
        bool isWantedOnPrimary = input.Fronts.Any(f => f.Node == record.Primary && f is { Access: not null, Token: 0 });
        if (only.Token <= ChosenAtRevision(input, record) || input.Intent.Delete || !usesGrant || isWantedOnPrimary)
        {
            return null;
        }

        TimeSpan? sinceAttempt = input.Stalls.SinceFollowAttempt;
        if (sinceAttempt < AttemptTimeout && input.Replica(record.Primary) is { Answers: true, State: ReplicaState.Absent })
        {
            // The primary has already stopped serving.
            return TimeSpan.Zero;
        }

        TimeSpan untilRetry = sinceAttempt >= AttemptTimeout ? RetryInterval - sinceAttempt.Value : TimeSpan.Zero;
        return new[] { TimeSpan.Zero, Delay - input.Stalls.ConsumerOnSecondary, untilRetry }.Max();
    }

    /// <summary>
    /// The node to which a single copy should move, or null. The scheduler keeps the members of a database apart, and their copies follow.
    /// A move that has begun needs only the grant, so it outlasts a restart of the operator or an agent.
    /// </summary>
    public static string? NodeForSingleCopy(VolumeInput input, VolumeRecord record)
    {
        if (record.Consumers is not [var only] || only.Token <= ChosenAtRevision(input, record) || input.Intent.Delete)
        {
            return null;
        }

        // The CSI driver sets the field to the node of the first pod, which is no choice of the user.
        if (input.Spec.Placement.PrimaryNode is { Length: > 0 } named && named != only.Node && !input.Metadata.IsProvisioned())
        {
            return null;
        }

        bool hasStayed = input.Stalls.ConsumerWithoutCopy >= Delay && input.Fronts.Any(f => f.Node == only.Node && f.Uses(only));
        bool isAvoided = input.Facts(only.Node) is { IsAvoided: true } && input.Facts(record.Primary) is { IsAvoided: false }
            && only.Node != input.Spec.Placement.PrimaryNode;
        return !isAvoided && (record.Secondary.Length == 0 ? hasStayed : record.ReplicatesTo(only.Node)) ? only.Node : null;
    }

    /// <summary>See <see cref="ReplicatedVolumeStatus.PrimaryChosenAtRevision"/>.</summary>
    public static long? ChosenAtRevision(VolumeInput input, VolumeRecord record)
    {
        string wanted = input.Spec.Placement.PrimaryNode;
        string? chosen = input.Intent.SwitchOverTo ?? (input.PrimaryNodeBefore is { } before && before != wanted ? wanted : null);
        return record.Consumers.Count == 0 ? null
            : input.Intent.Failover is not null || (chosen is { Length: > 0 } && record.Names(chosen)) ? record.Revision
            : input.PrimaryChosenAtRevision;
    }
}
