using Colo.Contracts;

namespace Colo.Control;

internal static class Requeue
{
    private static readonly TimeSpan Progress = TimeSpan.FromSeconds(2);

    /// <summary>Refresh interval during a verify, which may take hours.</summary>
    private static readonly TimeSpan VerifyProgress = TimeSpan.FromSeconds(10);

    /// <summary>Neither the deletion of a pod nor the growing silence of an agent causes a notification.</summary>
    private static readonly TimeSpan WaitingConsumer = TimeSpan.FromSeconds(1);

    /// <summary>The same for a silent consumer that no other node waits for.</summary>
    private static readonly TimeSpan SilentConsumer = TimeSpan.FromSeconds(5);

    /// <summary>Fallback for a missed notification.</summary>
    private static readonly TimeSpan Rest = TimeSpan.FromSeconds(30);

    /// <param name="backoff">The remaining backoff after a failure.</param>
    public static TimeSpan After(VolumePlan plan, VolumeInput input, IAgents agents, TimeSpan? backoff)
    {
        TimeSpan delay = ForReplicas(plan, input, agents, backoff);
        if (input.Record is { } record && FollowConsumer.DueIn(input, record) is { } due && due > TimeSpan.Zero && due < delay)
        {
            delay = due;
        }

        // A move that waits for a node with room is not notified of one.
        bool waitsForRoom = plan.Unapplied?.Reason == UnappliedSpec.NoPlacement || plan.Shortfall is not null;
        bool copies = plan.Fill is not null || input.Use.CloneName is not null
            || input.Record?.Secondaries.Count >= Math.Max(input.Spec.Replicas, 2)
            || input.Record?.OtherSecondaries.Any(copy => copy.State != SecondaryState.InSync) == true;
        bool followsSoon = input.WantsSingleCopy && input.Stalls.ConsumerWithoutCopy < FollowConsumer.Delay;
        delay = (copies || waitsForRoom || followsSoon) && delay > Progress ? Progress : delay;
        delay = plan.Consumers.PodsToWatch.Count > 0 && delay > SilentConsumer ? SilentConsumer : delay;
        bool awaitsUser = plan.Consumers.PodsToCheck.Count > 0 || input.Use is { HasGuest: true } or { MayHaveVm: true };
        return awaitsUser && delay > WaitingConsumer ? WaitingConsumer : delay;
    }

    private static TimeSpan ForReplicas(VolumePlan plan, VolumeInput input, IAgents agents, TimeSpan? backoff) =>
        backoff is { } left ? left
        : !agents.AnnouncesChanges ? plan.RecheckAfter
        : plan.State switch
        {
            VolumeState.PrimarySuspect => plan.RecheckAfter,
            VolumeState.Protected => UntilCheckpoint(input),
            VolumeState.Syncing or VolumeState.Committing or VolumeState.LinkBroken or VolumeState.PrimaryWaiting
                or VolumeState.Unrecorded or VolumeState.Unplaced or VolumeState.RecordLost or VolumeState.PrimaryLost
                    or VolumeState.SecondaryLost or VolumeState.Deleting => Progress,
            VolumeState.SingleCopy when input.Verify is { State: VerifyState.Running } => VerifyProgress,
            VolumeState.SpecInvalid or VolumeState.SingleCopy => Rest,
            _ => plan.RecheckAfter,
        };

    private static TimeSpan UntilCheckpoint(VolumeInput input)
    {
        TimeSpan rest = input.Verify is { State: VerifyState.Running } || input.Damage != DamageState.None ? VerifyProgress : Rest;
        if (input.Spec.EffectiveCheckpointInterval is not { } interval || interval <= TimeSpan.Zero || input.Record is not { } record
            || input.Replica(record.Primary) is not { } primary)
        {
            return rest;
        }

        if (input.Replica(record.Secondary) is { LacksCheckpoint: true })
        {
            return CheckpointSchedule.ShortestGap;
        }

        TimeSpan left = interval - primary.SinceCheckpoint;
        return left < VolumePlanner.BusyRecheck ? VolumePlanner.BusyRecheck : left < rest ? left : rest;
    }
}
