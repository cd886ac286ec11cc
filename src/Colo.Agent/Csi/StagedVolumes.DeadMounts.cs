using Colo.Contracts;
using Colo.Csi;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>Finds the pods whose device or filesystem has failed for good. A volume that only waits for its primary is not dead.</summary>
internal sealed partial class StagedVolumes
{
    private const string StoppedFault = "Its filesystem has stopped after an error.";

    private volatile (StagedVolume Volume, MountFault Fault)[] dead = [];

    /// <summary>A pass starts no program unless <see cref="FilesystemWatch"/> wants a check.</summary>
    public TimeSpan WatchInterval { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>A pod leaves this list before it can get a new device.</summary>
    private IEnumerable<DeadMount> DeadMounts() =>
        from found in dead
        let state = found.Volume.State
        where state.IsComplete && volumes.GetValueOrDefault(state.Front.Name) == found.Volume
        from pod in state.Targets.Keys.Select(formerPods.PodOf).OfType<string>()
        select new DeadMount { VolumeUid = state.Front.Uid, PodUid = pod, Fault = found.Fault };

    private async Task WatchMountsAsync(CancellationToken token)
    {
        using PeriodicTimer timer = new(WatchInterval, time);
        while (await timer.WaitForNextTickAsync(token))
        {
            ThawAbandoned();
            StagedVolume[] used = [.. volumes.Values.Where(v => !isStopping && v.State is { IsComplete: true, Targets.IsEmpty: false })];
            dead = [.. used.Select(v => (Volume: v, Fault: LastingFaultOf(v))).Where(v => v.Fault != MountFault.Unspecified)];
            foreach (StagedVolume volume in used.Except(dead.Select(d => d.Volume)).Where(v => v.State.Filesystem.Length > 0))
            {
                volume.Watch.Tick(devices.FailedWrites(volume.State.Device), afterFailure => CheckFilesystemAsync(volume, afterFailure));
            }

            foreach (StagedVolume volume in volumes.Values.Where(v => v is { IsBroken: true, State.Filesystem: VolumeCapabilities.Xfs }))
            {
                if (devices.Find(volume.State.Device) is { } device)
                {
                    XfsRetries.End(device);
                }
            }
        }
    }

    private MountFault LastingFaultOf(StagedVolume volume) =>
        !devices.IsServed(volume.State.Device) ? MountFault.DeviceLost
        : volume.Front.IsRevoked ? MountFault.AccessRevoked
        : volume.State.DiskError is not null || volume.Watch.HasStopped ? MountFault.FilesystemStopped
        : MountFault.Unspecified;

    /// <summary>Does not hold the volume, because the check waits for as long as the filesystem is frozen.</summary>
    private async Task<bool?> CheckFilesystemAsync(StagedVolume volume, bool hasFailedWrite)
    {
        StageState state = volume.State;
        try
        {
            return calls.ContainsKey(state.Front.Name) || devices.Find(state.Device) is not { } device
                ? null
                : await ToolsOf("").HasStoppedInUseAsync(state.StagingPath, device, hasFailedWrite);
        }
        catch (Exception e) when (e is RpcException or IOException or UnauthorizedAccessException)
        {
            return IsFinal(e) ? false : null;
        }
    }
}
