using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Cluster;

/// <summary>
/// Derives Events from two consecutive statuses. The earlier one comes from the API server, so a new leader still reports the end of what
/// its predecessor started.
/// </summary>
public static class StatusEvents
{
    /// <param name="servedTerm">The last term in which this process saw the volume served, or null.</param>
    public static IEnumerable<VolumeEvent> Between(
        ReplicatedVolumeStatus? before, ReplicatedVolumeStatus now, bool switchingOver, long? servedTerm = null)
    {
        before ??= new ReplicatedVolumeStatus();
        return
        [
            .. Provisioning(before, now),
            .. ChangeOfPrimary(before, now, switchingOver, servedTerm),
            .. Copying(before, now),
            .. Protection(before, now),
            .. Replicas(before, now),
            .. Errors(before, now),
            .. DataDamage.EventsBetween(before, now),
            .. (now.WaitingConsumers ?? []).Except(before.WaitingConsumers ?? [])
                .Select(waiting => new VolumeEvent(EventReason.ConsumerWaits, waiting.Message, IsWarning: true)),
            .. Verify(before.Verify, now),
        ];
    }

    /// <summary>The condition's reason lets a new leader recognize a switchover in progress.</summary>
    public static bool WasSwitchingOver(ReplicatedVolumeStatus before) =>
        before.Conditions.Any(c => c is { Type: ConditionType.FailoverInProgress, Status: "True", Reason: "SwitchingOver" });

    private static IEnumerable<VolumeEvent> Provisioning(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        if (now.Fill is { Step: FillStep.Failed } failed && failed.Message != before.Fill?.Message)
        {
            yield return new(EventReason.FillFailed, failed.Message, IsWarning: true);
        }

        if (before.Fill is not null && now.Fill is null && Holds(now, ConditionType.Ready))
        {
            yield return new(EventReason.Filled, "all replicas hold the content of spec.source");
        }

        if (before.Phase is VolumePhase.Pending or VolumePhase.Provisioning && !Holds(before, ConditionType.Ready)
            && Holds(now, ConditionType.Ready)
            && now.Term == 1)
        {
            yield return new(
                EventReason.Provisioned,
                $"{now.CurrentPrimary} serves the guest"
                + now.Secondaries() switch
                {
                    [] => " from the only copy",
                    [var second] => $", {second.Node} holds the second copy",
                    var others => $", {string.Join(" and ", others.Select(copy => copy.Node))} hold the other copies",
                });
        }

        if (now.Size?.Bytes > before.Size?.Bytes)
        {
            yield return new(EventReason.Grown, $"the disk has grown from {before.Size} to {now.Size}");
        }
    }

    private static IEnumerable<VolumeEvent> ChangeOfPrimary(
        ReplicatedVolumeStatus before, ReplicatedVolumeStatus now, bool switchingOver, long? servedTerm)
    {
        bool isUnderWay = Holds(now, ConditionType.FailoverInProgress);
        // The change is complete when the new primary serves, not when the record changes.
        bool isNew = servedTerm is { } served
            ? served < now.Term
            : !Holds(before, ConditionType.Ready) && (before.Term < now.Term || Holds(before, ConditionType.FailoverInProgress));
        if (now.Term > 1 && Holds(now, ConditionType.Ready) && !isUnderWay && isNew)
        {
            yield return new(
                switchingOver ? EventReason.SwitchedOver : EventReason.FailedOver,
                $"{now.CurrentPrimary} serves under term {now.Term}",
                IsWarning: !switchingOver);
        }
    }

    public static bool IsServed(ReplicatedVolumeStatus status) => Holds(status, ConditionType.Ready);

    private static IEnumerable<VolumeEvent> Copying(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        bool was = Holds(before, ConditionType.Resyncing);
        bool isNow = Holds(now, ConditionType.Resyncing);
        if (!was && isNow)
        {
            yield return new(EventReason.ResyncStarted, $"{now.CurrentPrimary} resyncs {Behind(now)}");
        }
        else if (was && !isNow && now.SecondaryState == SecondaryState.InSync)
        {
            string[] nodes = [.. now.Candidates()];
            yield return new(EventReason.ResyncFinished, $"{string.Join(" and ", nodes)} {(nodes.Length > 1 ? "are" : "is")} in sync");
        }

        foreach (VolumeError dropped in now.Errors.Where(e => e.Name == VolumeStatusBuilder.OlderContentDropped).Except(before.Errors))
        {
            yield return new(EventReason.OlderContentDropped, dropped.Message, IsWarning: true);
        }

        foreach (VolumeError lost in now.Errors.Where(e => e.Name == VolumeStatusBuilder.UnflushedWritesLost).Except(before.Errors))
        {
            yield return new(EventReason.UnflushedWritesLost, lost.Message, IsWarning: true);
        }
    }

    /// <summary>The record may be ahead of the condition, and then calls every copy InSync.</summary>
    private static string? Behind(ReplicatedVolumeStatus status) =>
        status.Secondaries().MinBy(copy => (copy.State != SecondaryState.Syncing, copy.State == SecondaryState.InSync))?.Node;

    private static string Holders(ReplicatedVolumeStatus status) =>
        $"{string.Join(" and ", status.Candidates().Prepend(status.CurrentPrimary))} hold every write";

    private static IEnumerable<VolumeEvent> Protection(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        if (!Holds(before, ConditionType.Protected) && Holds(now, ConditionType.Protected))
        {
            yield return new(EventReason.Protected, Holders(now));
        }

        // The Events Protected and Degraded cover a volume with two copies. A new volume lacks its third copy until that is filled.
        (VolumeCondition? was, VolumeCondition? all) =
            (Condition(before, ConditionType.FullyReplicated), Condition(now, ConditionType.FullyReplicated));
        if (all is { Status: "True" } && was is { Status: "False" } && now.CopiesInSync > 2)
        {
            yield return new(EventReason.FullyReplicated, Holders(now));
        }
        else if (all is { Status: "False", Reason: not ConditionReason.Syncing } && Holds(now, ConditionType.Protected)
            && (all.Reason != was?.Reason || !Holds(before, ConditionType.Protected)))
        {
            yield return new(EventReason.CopyMissing, all.Message, IsWarning: true);
        }

        if (!Holds(before, ConditionType.Degraded) && Holds(now, ConditionType.Degraded))
        {
            yield return new(EventReason.Degraded, now.Message, IsWarning: true);
        }

        if (Condition(now, ConditionType.Protected) is { Reason: UnreachableAgents.Reason } unreachable
            && Condition(before, ConditionType.Protected)?.Reason != UnreachableAgents.Reason)
        {
            yield return new(EventReason.AgentUnreachable, unreachable.Message, IsWarning: true);
        }

        if (Condition(now, ConditionType.SpecApplied) is { Status: "False" } unapplied
            && Condition(before, ConditionType.SpecApplied)?.Reason != unapplied.Reason)
        {
            // The Event has the condition's reason, such as InvalidSpec or NoPlacement.
            yield return new(unapplied.Reason, unapplied.Message, IsWarning: unapplied.Reason != UnappliedSpec.Growing);
        }

        if (!Holds(before, ConditionType.BufferFull) && Condition(now, ConditionType.BufferFull) is { Status: "True" } full)
        {
            yield return new(EventReason.BufferPressure, full.Message, IsWarning: true);
        }
    }

    private static IEnumerable<VolumeEvent> Replicas(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now)
    {
        foreach (ReplicaStatus replica in now.Replicas.Where(r => r.State == "Fenced"))
        {
            if (before.Replicas.FirstOrDefault(r => r.Node == replica.Node)?.State != replica.State)
            {
                yield return new(
                    EventReason.StaleReplicaRefused,
                    $"{replica.Node} returned with a replica of term {replica.Term} and was rejected. "
                    + $"{now.CurrentPrimary} is the primary of term {now.Term}",
                    IsWarning: true);
            }
        }
    }

    private static IEnumerable<VolumeEvent> Errors(ReplicatedVolumeStatus before, ReplicatedVolumeStatus now) =>
        from error in now.Errors
        where error.Number > 0 && !before.Errors.Any(e => (e.Node, e.Number) == (error.Node, error.Number))
        select new VolumeEvent(
            EventReason.ReplicationError, $"error {error.Number} {error.Name} on {error.Node}: {error.Message}", IsWarning: true);

    private static IEnumerable<VolumeEvent> Verify(VerifyStatus? before, ReplicatedVolumeStatus now)
    {
        if (now.Verify is not { } verify)
        {
            yield break;
        }

        bool isSame = before?.Id == verify.Id && before.Started == verify.Started;
        bool hasEnded = verify.State != VerifyState.Running && !(isSame && before!.State == verify.State);
        if (verify.DifferentBytes.Bytes > 0 && (hasEnded || !isSame || before!.DifferentBytes.Bytes == 0))
        {
            yield return new(
                EventReason.CopiesDiffered,
                $"the second copy differed from the primary's in {verify.DifferentBytes.ToDisplayString()}{(hasEnded ? "" : " so far")}. "
                + "See the condition CopiesDiffered",
                IsWarning: true);
        }

        if (hasEnded && verify is { State: VerifyState.Completed, Message.Length: > 0 } && VerifyId.ChoiceOf(verify.Id) is null)
        {
            yield return new(EventReason.CopiesDiffered, verify.Message, IsWarning: true);
        }

        if (hasEnded && verify.State == VerifyState.Failed)
        {
            yield return new(EventReason.VerifyFailed, verify.Message, IsWarning: true);
        }
    }

    private static bool Holds(ReplicatedVolumeStatus status, string type) => Condition(status, type)?.Status == "True";

    private static VolumeCondition? Condition(ReplicatedVolumeStatus status, string type) =>
        status.Conditions.FirstOrDefault(c => c.Type == type);
}
