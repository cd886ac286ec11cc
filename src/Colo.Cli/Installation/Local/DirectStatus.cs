using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

public static class DirectStatus
{
    public static async Task<IReadOnlyList<VolumeReport>> ReadAsync(LocalLayout layout, LocalState state, CancellationToken token)
    {
        Dictionary<string, AgentConnection> agents =
            state.Agents.ToDictionary(a => a.Node, a => new AgentConnection("unix:" + layout.AgentSocket(a.Node)), StringComparer.Ordinal);
        try
        {
            List<VolumeReport> reports = [];
            foreach (LocalVolume volume in state.Volumes)
            {
                VolumeObserver observer = new(volume.Uid, new PolledAgents(agents, TimeProvider.System),
                    new VolumeRecordFile(layout.Records, volume.Uid), TimeProvider.System);
                VolumeObservation seen = await observer.ObserveAsync(volume.Manifest.Spec.StoragePool, [], poll: false, token);
                VolumeInput input = new(volume.Uid, volume.Manifest.Spec, seen.Record, seen.Replicas, volume.Intent)
                {
                    Metadata = volume.Manifest.Metadata,
                };
                VolumePlan plan = VolumePlanner.Plan(input);
                reports.Add(new VolumeReport(
                    volume.Manifest with
                    {
                        Metadata = volume.Manifest.Metadata with { Uid = volume.Uid },
                        Status = DataDamage.AddTo(
                            VolumeStatusBuilder.Build(plan, input, seen, layout.GuestSocket(volume.Name)), seen, before: null),
                    },
                    []));
            }

            return reports;
        }
        finally
        {
            foreach (AgentConnection agent in agents.Values)
            {
                agent.Dispose();
            }
        }
    }
}
