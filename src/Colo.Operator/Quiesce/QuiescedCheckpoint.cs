using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Events;

namespace Colo.Operator.Quiesce;

/// <summary>
/// Freezes the guest during a checkpoint if the spec requests that. If the freeze fails, the checkpoint is only crash-consistent, and an
/// Event reports it.
/// </summary>
internal sealed class QuiescedCheckpoint(IGuestQuiesce guests, VolumeEventSender events)
{
    /// <returns>Thaws the guest when it is disposed. Null: the guest was not frozen.</returns>
    public async Task<IAsyncDisposable?> FreezeIfNeededAsync(Resource<ReplicatedVolume> volume, VolumePlan plan, CancellationToken token)
    {
        if (volume.Value.Spec.Checkpoint.Quiesce != QuiesceMode.GuestAgent || !plan.Actions.Any(a => a is VolumeAction.Checkpoint))
        {
            return null;
        }

        try
        {
            return await guests.FreezeAsync(volume.Value, token);
        }
        catch (QuiesceException e)
        {
            string message = $"the checkpoint is taken without quiescing the guest: {e.Message}";
            events.Send(volume, new(EventReason.QuiesceFailed, message, IsWarning: true));
            return null;
        }
    }
}
