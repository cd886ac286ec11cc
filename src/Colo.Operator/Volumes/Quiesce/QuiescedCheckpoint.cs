using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes.Quiesce;

/// <summary>If the freeze fails, the checkpoint is only crash-consistent, and an Event reports it.</summary>
internal sealed class QuiescedCheckpoint(KubeVirtQuiesce guests, GuestFinder finder, VolumeEventSender events)
{
    public async Task<IAsyncDisposable?> FreezeIfNeededAsync(Resource<ReplicatedVolume> volume, VolumePlan plan, CancellationToken token)
    {
        // A switchover keeps every write. A thaw would delay it, because the guest writes while no primary serves.
        if (volume.Value.Spec.Checkpoint.Quiesce != QuiesceMode.GuestAgent || plan.State == VolumeState.SwitchingOver
            || !plan.Actions.Any(a => a is VolumeAction.Checkpoint))
        {
            return null;
        }

        try
        {
            return await guests.FreezeAsync(await finder.FindAsync(volume, token), token);
        }
        catch (QuiesceException e)
        {
            string message = $"the checkpoint is taken without quiescing the guest: {e.Message}";
            events.Send(volume, new(EventReason.QuiesceFailed, message, IsWarning: true));
            return null;
        }
    }
}
