using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes;

internal sealed class EventReporter(ClusterWatch cluster, VolumeEventSender events, VolumeMetrics metrics, ILogger<EventReporter> log)
{
    public void Forget(ObjectKey key) => metrics.Forget(key);

    public void ReportPlan(VolumeSession session, VolumePlan plan, VolumeObservation seen)
    {
        metrics.Observe(session, plan, seen);
        if (plan.State == VolumeState.TakingOver)
        {
            events.Send(session.Volume, new(EventReason.FailingOver, plan.Message, IsWarning: true));
        }
    }

    public void Report(VolumeSession session, VolumeOutcome outcome)
    {
        string name = session.Volume.Key.ToString();
        string? state = outcome.Plan?.State.ToString();
        foreach (VolumeEvent happened in outcome.Events)
        {
            if (happened.Reason == VolumeEvent.ReplicaSetAside)
            {
                log.ActionDone(name, happened.Message);
                events.Send(session.Volume, happened);
            }
            else if (happened.Reason == VolumeEvent.AssertionFailed)
            {
                log.AssertionFailed(name, happened.Message);
                events.Send(session.Volume, happened);
            }
            else if (happened.IsWarning)
            {
                ReportFailure(session, outcome, happened.Message);
            }
            else if (happened.Reason != state)
            {
                log.ActionDone(name, happened.Message);
            }
            else if (session.State != state)
            {
                session.State = state;
                log.State(name, state, outcome.Status.Phase.ToString(), outcome.Status.Message);
            }
        }

        metrics.Show(session.Volume.Key, outcome.Status);
        ReportConsumers(session, outcome);
        ReportMove(session, outcome);
        ReportRollback(session, outcome);
        ReportOutdatedAgents(session, outcome);
    }

    private void ReportMove(VolumeSession session, VolumeOutcome outcome)
    {
        if (outcome is { Worked: true, ChangedConsumers: false, Plan: { } plan }
            && plan.Actions.OfType<VolumeAction.ReplaceRecord>().FirstOrDefault() is var (before, after, reason)
            && before.NextSecondary != after.NextSecondary && before.Term == after.Term)
        {
            events.Send(session.Volume, new(EventReason.SecondaryMoves, reason));
        }
    }

    private void ReportConsumers(VolumeSession session, VolumeOutcome outcome)
    {
        if (session.Volume.IsBeingDeleted && outcome.Plan is { Deletion: null } held && session.Reported.Add("deletion waits"))
        {
            string message = DeletionGuard.Holds(session.Volume)
                ? "the volume is served until its claim and its PersistentVolume are deleted. Then its data is deleted too"
                : held.Message;
            events.Send(session.Volume, new(EventReason.DeletionWaits, message, IsWarning: true));
        }

        if (outcome is not { ChangedConsumers: true, Plan.Consumers: var change })
        {
            return;
        }

        foreach (Revocation revoked in change.Revoked)
        {
            events.Send(session.Volume, revoked.IsLost
                ? new(EventReason.ConsumerRevoked, $"{revoked.Node} is lost and may no longer use the volume", IsWarning: true)
                : new(EventReason.ConsumerReleased, $"{revoked.Node} no longer uses the volume"));
        }

        if (change.Granted is { } granted)
        {
            events.Send(session.Volume, new(EventReason.ConsumerGranted, $"{granted.Node} may use the volume ({granted.Access})"));
        }
    }

    private void ReportRollback(VolumeSession session, VolumeOutcome outcome)
    {
        if (outcome.Seen.Record is { } record && outcome.Seen.StatusOf(record.Primary) is { RolledBackBytes: > 0 } primary
            && session.Reported.Add($"rolled back under term {record.Term}"))
        {
            events.Send(session.Volume, new(
                EventReason.RolledBack,
                $"{(record.OtherSecondaries is [] ? record.Secondary : "a secondary")} may have unreplicated writes "
                + $"from before term {record.Term}. The resync replaces any such blocks "
                + $"with those of {record.Primary}. They lie within {new ByteQuantity(primary.RolledBackBytes).ToDisplayString()} "
                + "of recently used regions, most of which may be unchanged",
                IsWarning: true));
        }
    }

    private void ReportFailure(VolumeSession session, VolumeOutcome outcome, string message)
    {
        log.ActionFailed(session.Volume.Key.ToString(), message);
        if (outcome.Plan is { IsInSync: true, Actions: [VolumeAction.Checkpoint, ..], Consumers.Change: null })
        {
            events.Send(session.Volume, new(EventReason.CheckpointFailed, message, IsWarning: true));
        }
        else if (outcome.Plan?.State is VolumeState.TakingOver or VolumeState.Promoting)
        {
            metrics.FailoverFailed(session.Volume.Key);
        }
    }

    /// <summary>Sends one Event per outdated agent and volume, so that a stalled rollout is visible on the affected volumes.</summary>
    private void ReportOutdatedAgents(VolumeSession session, VolumeOutcome outcome)
    {
        foreach (AgentNode node in outcome.Seen.Agents.Keys.Select(cluster.Agents.Describe))
        {
            string key = $"{node.Node} is older";
            if (node is not { Answers: true, Status: { } status })
            {
                continue;
            }

            if (!status.IsOutdated)
            {
                session.Reported.Remove(key);
            }
            else if (session.Reported.Add(key))
            {
                events.Send(session.Volume, new(
                    EventReason.AgentOutdated,
                    $"the agent of {node.Node} (version {(status.Version.Length > 0 ? status.Version : "unknown")}) "
                    + $"has API level {status.ApiLevel}, and this operator has level {AgentApiLevel.Current}. Upgrade the agents",
                    IsWarning: true));
            }
        }
    }
}
