using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Hosting;
using Colo.Operator.Volumes;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Runs instead of the provisioner if the driver is off. Releases the volumes whose PersistentVolumes are deleted then.</summary>
internal sealed class FormerClaims(ClusterWatch cluster, LiveVolumes live, DeletionGuard guard, TimeProvider time) : ILeaderLoop
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    public async Task RunAsync(CancellationToken token)
    {
        while (true)
        {
            try
            {
                await ReleaseAsync(token);
            }
            catch (ApiException)
            {
                // The volumes stay protected until the next attempt.
            }

            await Task.Delay(Interval, time, token);
        }
    }

    private async Task ReleaseAsync(CancellationToken token)
    {
        ILookup<ObjectKey, string>? named = null;
        foreach (Resource<ReplicatedVolume> volume in cluster.Volumes.Where(DeletionGuard.Holds))
        {
            named ??= await live.PersistentVolumesAsync(token);
            if (!named.Contains(volume.Key))
            {
                await guard.ReleaseAsync(volume, token);
            }
        }
    }
}
