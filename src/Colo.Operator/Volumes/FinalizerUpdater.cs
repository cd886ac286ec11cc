using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Volumes;

/// <summary>
/// Adds a node's finalizer before the first call to its agent. Removes it when the replica is deleted, or when the deletion's grace period
/// ends. Finalizers of other controllers are ignored.
/// </summary>
internal sealed class FinalizerUpdater(IKubernetes api, VolumeEventSender events, TimeProvider time, ILogger<FinalizerUpdater> log)
{
    private readonly FinalizerPatcher<ReplicatedVolume> patcher = new(api, ResourceVolumes.Type, time);

    /// <returns>False if the object is gone or being deleted. No side effect may follow.</returns>
    public async Task<bool> EnsureAsync(VolumeSession session, IEnumerable<string> nodes, CancellationToken token)
    {
        string[] wanted = [VolumeFinalizers.Operator, .. nodes.Select(VolumeFinalizers.OfNode)];
        if (session.Volume.Metadata.Finalizers is { } present && wanted.All(present.Contains))
        {
            return true;
        }

        if (await patcher.AddAsync(session.Volume, wanted, token) is not { } changed)
        {
            return false;
        }

        session.Wrote(changed);
        return true;
    }

    public async Task ReleaseAsync(VolumeSession session, VolumeOutcome outcome, CancellationToken token)
    {
        VolumeRecord? record = session.Volume.IsBeingDeleted ? null : outcome.Seen.Record;
        foreach (string node in outcome.Deleted.Where(node => node != record?.Primary && record?.ReplicatesTo(node) != true))
        {
            await RemoveAsync(session, VolumeFinalizers.OfNode(node), token);
        }

        if (!outcome.IsDeleted || !session.Volume.IsBeingDeleted)
        {
            return;
        }

        foreach (string node in outcome.Plan?.Deletion?.GivenUp ?? [])
        {
            ReportLeftover(session.Volume, node, outcome);
        }

        // Remove all finalizers in one patch, including those of nonexistent nodes.
        session.Wrote(await patcher.RemoveAsync(session.Volume, VolumeFinalizers.IsOurs, token));
    }

    private async Task RemoveAsync(VolumeSession session, string finalizer, CancellationToken token)
    {
        if (session.Volume.Metadata.Finalizers?.Contains(finalizer) == true)
        {
            session.Wrote(await patcher.RemoveAsync(session.Volume, f => f == finalizer, token));
        }
    }

    private void ReportLeftover(Resource<ReplicatedVolume> volume, string node, VolumeOutcome outcome)
    {
        TimeSpan silent = outcome.Seen.Agents.GetValueOrDefault(node)?.SilentFor ?? TimeSpan.Zero;
        string cause = silent > TimeSpan.Zero ? $"has not answered for {silent.TotalSeconds:0} s" : "has a failed disk";
        string left = $"{node} {cause}. Its replica stays in pool {volume.Value.Spec.StoragePool}. "
            + "When the node works again, `kubectl colo orphans` lists it and can delete it";
        log.ReplicaLeftBehind(volume.Key.ToString(), node, left);
        events.Send(volume, new(EventReason.ReplicaLeftBehind, left, IsWarning: true));
    }
}
