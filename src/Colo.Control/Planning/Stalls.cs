namespace Colo.Control;

/// <summary>How long a volume has made no progress although its agents are alive. Measured by the observer's clock.</summary>
/// <param name="RecordLost">The record is missing or outdated.</param>
/// <param name="PrimaryHeld">The primary holds I/O or is not promoted yet, while the record is readable, unchanged and InSync.</param>
/// <param name="SecondaryUnfilled">The primary serves, and every resync of the first secondary fails early.</param>
public readonly record struct Stalls(TimeSpan RecordLost, TimeSpan PrimaryHeld, TimeSpan SecondaryUnfilled)
{
    /// <summary>The part of <see cref="RecordLost"/> in which a primary and its secondary have both answered.</summary>
    public TimeSpan PairWithoutRecord { get; init; }

    /// <summary>The primary's agent answers no call. It may still renew its Lease.</summary>
    public TimeSpan PrimaryUnreachable { get; init; }

    /// <summary>The primary's agent answers, but its disk does not. This time runs on until the primary serves again.</summary>
    public TimeSpan PrimaryDiskSilent { get; init; }

    /// <summary>The part of the last checkpoint's age that was spent waiting for the primary or its disk.</summary>
    public TimeSpan CheckpointDelayedByDisk { get; init; }

    /// <summary>The sum of the times in which the secondary's agent has answered since the primary's went silent.</summary>
    public TimeSpan SecondaryAlone { get; init; }

    /// <summary>The only consumer is on the node of a secondary, which is reachable and in sync.</summary>
    public TimeSpan ConsumerOnSecondary { get; init; }

    /// <summary>The only consumer is on a node that the record does not name. Null: there is no such consumer.</summary>
    public TimeSpan? ConsumerWithoutCopy { get; init; }

    /// <summary>Time since the last attempt to move the primary to this consumer began. Null: there was none.</summary>
    public TimeSpan? SinceFollowAttempt { get; init; }

    /// <summary>Subtracts the wait from the checkpoint's age. Otherwise it could be too old for the failover that follows.</summary>
    internal ObservedReplica WithoutDiskWait(ObservedReplica candidate) => CheckpointDelayedByDisk > TimeSpan.Zero
        ? candidate with { UncheckpointedFor = candidate.UncheckpointedFor - CheckpointDelayedByDisk }
        : candidate;
}
