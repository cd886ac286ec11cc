using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>Sends Events for a volume. Never blocks or throws.</summary>
internal sealed class VolumeEventSender(EventRecorder recorder)
{
    public void Send(Resource<ReplicatedVolume> volume, VolumeEvent volumeEvent) => recorder.Record(
        ResourceVolumes.Type.ReferenceTo(volume), volumeEvent.IsWarning ? EventType.Warning : EventType.Normal, volumeEvent.Reason,
        volumeEvent.Message);

    public void Unreadable(UnreadableObject volume) => recorder.Record(
        ResourceVolumes.Type.ReferenceTo(new Resource<ReplicatedVolume>(volume.Metadata, null!)), EventType.Warning,
        EventReason.InvalidSpec,
        $"the operator cannot read this volume: {volume.Reason}");
}
