using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>Reads the status from the records and the agents, for an installation without a control loop. It changes nothing.</summary>
internal static class DirectStatus
{
    public static async Task<IReadOnlyList<VolumeReport>> ReadAsync(LocalLayout layout, LocalState state, CancellationToken token)
    {
        using LocalAgents agents = new(layout, state);
        List<VolumeReport> reports = [];
        foreach ((string uid, ReplicatedVolume manifest, VolumeIntent intent) in state.Volumes)
        {
            VolumeObserver observer = new(uid, agents.Polled(), new VolumeRecordFile(layout.Records, uid), TimeProvider.System);
            VolumeObservation seen = await observer.ObserveAsync(manifest.Spec.StoragePool, [], poll: false, token);
            VolumeInput input = new(uid, manifest.Spec, seen.Record, seen.Replicas, intent) { Metadata = manifest.Metadata };
            ReplicatedVolumeStatus status =
                VolumeStatusBuilder.Build(VolumePlanner.Plan(input), input, seen, layout.GuestSocket(manifest.Metadata.Name));
            reports.Add(new(
                manifest with { Metadata = manifest.Metadata with { Uid = uid }, Status = DataDamage.AddTo(status, seen, before: null) },
                []));
        }

        return reports;
    }
}
