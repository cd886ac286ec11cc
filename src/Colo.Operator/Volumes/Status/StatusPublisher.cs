using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Volumes.Status;

internal sealed class StatusPublisher(
    IKubernetes api, VolumeSessions sessions, VolumeEventSender events, VolumeMetrics metrics, TimeProvider time,
    ILogger<StatusPublisher> log)
{
    /// <summary>Minimum time between writes of a volume's counters. It grows with the number of volumes.</summary>
    private static readonly TimeSpan CounterInterval = TimeSpan.FromSeconds(10);
    private const int CounterWritesPerSecond = 20;

    /// <summary>An unchanged status is written too, so that its age in `kubectl get` shows whether an operator runs.</summary>
    private static readonly TimeSpan HeartbeatInterval = TimeSpan.FromMinutes(1);

    private const int HeartbeatsPerSecond = 5;

    private static readonly TimeSpan WriteTimeout = TimeSpan.FromSeconds(5);

    private readonly StatusWriter<ReplicatedVolume> writer = new(
        api, ResourceVolumes.Type,
        new() { ForeignFields = VolumeRecordObject.FieldNames.Append(VolumeIdentity.AdoptedUidField).ToHashSet(StringComparer.Ordinal) },
        time);

    /// <param name="plan">Null: nothing could be decided.</param>
    /// <returns>False: a required write failed.</returns>
    public async Task<bool> PublishAsync(VolumeSession session, ReplicatedVolumeStatus now, VolumePlan? plan, CancellationToken token)
    {
        ReplicatedVolumeStatus before = session.Before;
        bool isSignificant =
            session.Volume.Value.Status?.ObservedGeneration != session.Volume.Metadata.Generation || StatusDiff.Differs(before, now);
        bool isRequired = isSignificant || (CountersAreDue(session) && StatusDiff.DiffersAtAll(before, now));
        if (!isRequired && !session.IsStatusInDoubt && !HeartbeatIsDue(session))
        {
            return true;
        }

        now = now with { LastUpdateTime = time.GetUtcNow() };
        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(token);
        bound.CancelAfter(WriteTimeout);
        try
        {
            StatusWriteResult<ReplicatedVolume> result = await writer.WriteAsync(session.Volume, now, bound.Token);
            session.Wrote(result.Latest);
            if (result.Outcome is StatusWriteOutcome.Outdated or StatusWriteOutcome.Gone)
            {
                return false;
            }
        }
        catch (Exception e) when (e is ApiException || (e is OperationCanceledException && !token.IsCancellationRequested))
        {
            log.StatusNotWritten(session.Volume.Key.ToString(), e.Message);
            session.IsStatusInDoubt |= isSignificant;
            return !isRequired;
        }

        (session.Published, session.IsStatusInDoubt) = (now, false);
        session.PublishedAt = time.GetTimestamp();
        SendEvents(session, before, now, plan);
        return true;
    }

    private void SendEvents(VolumeSession session, ReplicatedVolumeStatus before, ReplicatedVolumeStatus now, VolumePlan? plan)
    {
        if (plan?.Switchover is { Step: not SwitchoverStep.NotReady } || plan?.State == VolumeState.SwitchingOver
            || StatusEvents.WasSwitchingOver(before))
        {
            session.IsSwitchingOver = true;
        }

        foreach (VolumeEvent volumeEvent in StatusEvents.Between(before, now, session.IsSwitchingOver, session.ServedTerm))
        {
            events.Send(session.Volume, volumeEvent);
            if (volumeEvent.Reason == EventReason.SwitchedOver)
            {
                session.IsSwitchingOver = false;
                metrics.SwitchedOver(session.Volume.Key);
            }
        }

        if (StatusEvents.IsServed(now))
        {
            session.ServedTerm = now.Term;
        }
    }

    private bool HeartbeatIsDue(VolumeSession session)
    {
        double seconds = Math.Max(HeartbeatInterval.TotalSeconds, (double)sessions.Count / HeartbeatsPerSecond);
        return time.GetElapsedTime(session.PublishedAt).TotalSeconds >= seconds * session.HeartbeatJitter;
    }

    private bool CountersAreDue(VolumeSession session)
    {
        TimeSpan fair = TimeSpan.FromSeconds((double)sessions.Count / CounterWritesPerSecond);
        return time.GetElapsedTime(session.PublishedAt) >= (fair > CounterInterval ? fair : CounterInterval);
    }
}
