using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The steps of every change of primary: check the candidate, change the record, promote the candidate. If the candidate dies after the
/// record has changed and before it has acknowledged a write, the other copy takes over again in the same way.
/// </summary>
internal static class Takeover
{
    /// <param name="candidate">A secondary in sync, unless the user forced a failover to an older copy.</param>
    /// <param name="isDrained">The primary stopped cleanly. Both copies are equal, so it can be attached at once.</param>
    /// <param name="isForced">A user accepts the loss of writes that the candidate misses.</param>
    public static VolumeAction[] Steps(
        VolumeRecord record, ObservedReplica candidate, RecoveryPoint requested, string reason,
        bool isDrained = false, bool isForced = false)
    {
        long term = record.Term + 1;

        // An outdated agent would record only the first secondary as Stale.
        VolumeRecord before = candidate.IsAgentOutdated ? record.WithoutCandidates(except: candidate.Node) : record;
        VolumeAction Swap(RecoveryPoint served) => new VolumeAction.ReplaceRecord(
            record,
            before.TakenOver(candidate.Node, StateOfFormer(record, candidate, requested), isForced, served) with
            {
                Content = isForced ? ForcedContent(record, candidate) : record.Content,
            },
            reason);
        if (candidate.Role != Role.Secondary)
        {
            // The candidate is a former primary, or was released for a switchover. Its disk holds every write that it acknowledged.
            return
            [
                .. Checked(candidate, term, RecoveryPoint.LatestWrite, isForced),
                Swap(RecoveryPoint.LatestWrite),
                new VolumeAction.PreparePrimary(candidate.Node, term, MustExist: true),
            ];
        }

        // The record says InSync, so the latest data is complete. If a resync is running anyway, the candidate rejects the check.
        // That happens after a restore of the record. A forced failover then serves the content from before the resync.
        RecoveryPoint point = record.IsInSync(candidate.Node) && !isForced ? requested : PointFor(candidate, requested);
        return
        [
            .. Checked(candidate, term, point, isForced),
            Swap(point),
            new VolumeAction.Promote(candidate.Node, term, point, isDrained),
        ];
    }

    /// <summary>Runs before the record changes. If the failover is forced, the candidate stores that.</summary>
    public static VolumeAction[] Checked(ObservedReplica candidate, long term, RecoveryPoint point, bool isForced) =>
    [
        .. candidate.Role == Role.Secondary ? Started(candidate) : [],
        new VolumeAction.CheckCandidate(candidate.Node, term, point, isForced),
    ];

    /// <summary>An agent promotes only a started replica. A secondary that restarted without its primary is only prepared.</summary>
    public static VolumeAction[] Started(ObservedReplica candidate) =>
        candidate.State == ReplicaState.Prepared
            ? [new VolumeAction.StartSecondary(candidate.Node, candidate.Term, WithoutResync: true)]
            : [];

    /// <summary>During a resync, only the previous content is complete. It is the replica's last checkpoint.</summary>
    public static RecoveryPoint PointFor(ObservedReplica candidate, RecoveryPoint requested) =>
        candidate is { State: ReplicaState.Syncing, HoldsOlder: true } ? RecoveryPoint.LastCheckpoint : requested;

    /// <summary>
    /// A generation that the candidate knows. If the candidate dies before it serves, the former primary takes over again only if it
    /// knows that generation too. It does not if it was restored from an older backup.
    /// </summary>
    private static string ForcedContent(VolumeRecord record, ObservedReplica candidate) =>
        candidate.FormerContents.Contains(record.Content) ? record.Content : candidate.Content;

    /// <summary>
    /// The former primary holds every acknowledged write, and perhaps some unacknowledged ones. So it stays InSync, even after a forced
    /// failover. Returning to it loses nothing until the new primary acknowledges a write. The two exceptions below are recorded as Stale.
    /// </summary>
    private static SecondaryState StateOfFormer(VolumeRecord record, ObservedReplica candidate, RecoveryPoint requested)
    {
        // The former primary has only data that is newer than the requested checkpoint.
        bool needsCheckpoint = requested == RecoveryPoint.LastCheckpoint;

        // The former primary never served under its term. Otherwise the candidate would be its secondary. It may be an older copy from a
        // forced failover.
        bool neverServed =
            record.SecondaryState == SecondaryState.InSync && !(record.IsInSync(candidate.Node) && candidate.IsSecondaryOf(record.Term));
        return needsCheckpoint || neverServed ? SecondaryState.Stale : SecondaryState.InSync;
    }
}
