using Colo.Contracts;

namespace Colo.Control;

internal sealed class StallTimers(TimeProvider time)
{
    /// <summary>A resync that lasts this long makes progress. One that meets a full pool ends within seconds.</summary>
    private static readonly TimeSpan SteadyResync = TimeSpan.FromSeconds(30);

    private readonly KeyedTimer<Stall> timer = new(time);
    private readonly KeyedTimer<string> unusedFronts = new(time);

    /// <summary>These times come from the secondary's reports, not from this clock.</summary>
    private (long Term, TimeSpan Age, TimeSpan Delay) checkpoint;

    /// <summary>Unlike a timer, this also counts the time before the first observation.</summary>
    private (TimeSpan Sum, long MeasuredAt) alone;
    private bool hasTriedToFill, hadPair;

    private enum Stall
    {
        Lost, Held, Attached, Unfilled, PrimaryUnreachable, DiskSilent, BothDisksSilent, ConsumerAway, Follow, Pair,
        ConsumerWithoutCopy,
    }

    /// <param name="record">Null if it is unreadable or in doubt.</param>
    public Stalls Update(VolumeRecord? record, bool isLost, IReadOnlyList<ObservedReplica> replicas)
    {
        ObservedReplica? primary = replicas.FirstOrDefault(r => r.Node == record?.Primary);
        ObservedReplica? secondary = replicas.FirstOrDefault(r => r.Node == record?.Secondary);
        bool isInSync = record is { SecondaryState: SecondaryState.InSync };
        bool isSteady =
            timer.Measure(Stall.Attached, primary is { Connected: true, PeerNode: not null }, primary?.PeerNode) >= SteadyResync;
        hasTriedToFill &= !isInSync && !isSteady && secondary is { Answers: true }
            && primary is { Serves: true, State: not (ReplicaState.FailingOver or ReplicaState.FailoverFailed) };
        if (timer.Subject(Stall.Held) is VolumeRecord before && record?.Term == before.Term
            && !record.Consumers.SequenceEqual(before.Consumers))
        {
            // The control plane made this change. It does not show that the primary can reach the record.
            timer.Transfer(Stall.Held, record);
        }

        VolumeConsumer? only = record?.Consumers is [var consumer] ? consumer : null;
        bool isOnSecondary = only is not null && record!.IsInSync(only.Node) && replicas.Any(r => r.Node == only.Node && r.Answers);
        bool awaitsDisk =
            primary is { IsDiskSilent: true } || (Equals(timer.Subject(Stall.DiskSilent), primary?.Node) && IsImpaired(primary));
        bool isAwaited = awaitsDisk || (timer.Subject(Stall.Held) is not null && primary is { Suspended: true });
        SkipSharedStall(primary is { IsDiskSilent: true } && secondary is { IsDiskSilent: true });
        return new(
            timer.Measure(Stall.Lost, isLost),
            timer.Measure(Stall.Held, isInSync && primary is { Suspended: true } or { Role: Role.Secondary, IsFollowed: false }, record),
            timer.Measure(Stall.Unfilled, hasTriedToFill, (secondary?.Node, secondary?.State == ReplicaState.Faulted)))
        {
            PairWithoutRecord = MeasurePair(isLost, HasPair(replicas)),
            PrimaryUnreachable = timer.Measure(Stall.PrimaryUnreachable, primary is { Answers: false }, primary?.Node),
            SecondaryAlone = MeasureAlone(primary, secondary),
            PrimaryDiskSilent = timer.Measure(Stall.DiskSilent, awaitsDisk, primary?.Node),
            CheckpointDelayedByDisk = MeasureCheckpointDelay(isAwaited, secondary),
            ConsumerOnSecondary = timer.Measure(Stall.ConsumerAway, isOnSecondary, (record?.Term, only)),
            ConsumerWithoutCopy = MeasureWithoutCopy(only is null || record!.Names(only.Node) ? null : only),
            SinceFollowAttempt = SinceFollowAttempt(only),
        };
    }

    /// <summary>Sets <see cref="ObservedFront.UnusedFor"/>. It begins with the pod's end, because the node may still be flushing.</summary>
    public IReadOnlyList<ObservedFront> WithUnusedTimes(IReadOnlyList<ObservedFront> fronts, IReadOnlyDictionary<string, PodCheck> pods)
    {
        string[] unused = [.. fronts.Where(f => !f.Answers && pods.GetValueOrDefault(f.Node)?.HasPod == false).Select(f => f.Node)];
        unusedFronts.StopAll(node => !unused.Contains(node));
        return [.. fronts.Select(f => f with { UnusedFor = unusedFronts.Measure(f.Node, unused.Contains(f.Node)) })];
    }

    /// <summary>The steps and retries of one switchover count as one attempt.</summary>
    public void NoteFollowAttempt(VolumeConsumer consumer)
    {
        if (!(SinceFollowAttempt(consumer) < FollowConsumer.RetryInterval))
        {
            timer.Start(Stall.Follow, consumer.Token);
        }
    }

    /// <summary>The primary could not have written the record either. It gets the full time again before writes are discarded.</summary>
    public void NoteFailedRollback() => timer.Start(Stall.Held, timer.Subject(Stall.Held));

    private static bool HasPair(IReadOnlyList<ObservedReplica> replicas) => replicas.Any(p =>
        p is { Answers: true, Role: Role.Primary } && replicas.Any(s => s.Node == p.PeerNode && s.Answers && s.IsSecondaryOf(p.Term)));

    private static bool IsImpaired(ObservedReplica? primary) =>
        primary is { State: ReplicaState.Faulted } or { PoolFailingFor: not null } or { Suspended: true };

    private TimeSpan? SinceFollowAttempt(VolumeConsumer? consumer) =>
        Equals(timer.Subject(Stall.Follow), consumer?.Token) ? timer.Elapsed(Stall.Follow) : null;

    private TimeSpan? MeasureWithoutCopy(VolumeConsumer? consumer)
    {
        timer.Measure(Stall.ConsumerWithoutCopy, consumer is not null, consumer);
        return timer.Elapsed(Stall.ConsumerWithoutCopy);
    }

    private TimeSpan MeasureAlone(ObservedReplica? primary, ObservedReplica? secondary)
    {
        TimeSpan[] limits = [time.GetElapsedTime(alone.MeasuredAt), primary?.SilentFor ?? default, secondary?.AnswersFor ?? default];
        alone = (primary is { Answers: false } ? alone.Sum + limits.Min() : TimeSpan.Zero, time.GetTimestamp());
        return alone.Sum;
    }

    private TimeSpan MeasurePair(bool isLost, bool hasPair)
    {
        TimeSpan atMost = hadPair && hasPair ? TimeSpan.MaxValue : TimeSpan.Zero;
        hadPair = hasPair;
        return isLost ? timer.Step(Stall.Pair, atMost) : timer.Measure(Stall.Pair, holds: false);
    }

    /// <summary>Pauses the primary's timers while both disks hang. They may share a storage system, and then recover together.</summary>
    private void SkipSharedStall(bool areBothSilent)
    {
        timer.Skip(Stall.DiskSilent, Stall.BothDisksSilent);
        timer.Skip(Stall.Held, Stall.BothDisksSilent);
        timer.Stop(Stall.BothDisksSilent);
        timer.Measure(Stall.BothDisksSilent, areBothSilent);
    }

    /// <summary>The delay is kept until the next checkpoint, because the silent disk or its node may still fail.</summary>
    private TimeSpan MeasureCheckpointDelay(bool isPrimaryAwaited, ObservedReplica? secondary)
    {
        if (secondary is not { Answers: true, Role: Role.Secondary, State: ReplicaState.Running })
        {
            return checkpoint.Delay;
        }

        if (secondary.Term != checkpoint.Term || secondary.UncheckpointedFor < checkpoint.Age)
        {
            checkpoint = (secondary.Term, default, default);
        }

        if (isPrimaryAwaited)
        {
            // A new leader has not seen the start of the wait. It assumes the longest one.
            long aged = (secondary.UncheckpointedFor - checkpoint.Age).Ticks;
            checkpoint.Delay += new TimeSpan(Math.Clamp(aged, 0, Failover.SilentDiskTimeout.Ticks));
        }

        checkpoint.Age = secondary.UncheckpointedFor;
        return checkpoint.Delay;
    }

    /// <summary>The time counts from the first attempt. A new copy gets the full time.</summary>
    public void NoteAttempt(VolumeState state) =>
        hasTriedToFill = state is VolumeState.SecondaryUnprepared or VolumeState.SecondaryStopped or VolumeState.Unattached;
}
