using Colo.Csi;
using Colo.Linux.Devices;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>Passes a growth of the volume on to the device and its filesystem. Each step can be repeated.</summary>
internal sealed partial class StagedVolumes
{
    /// <summary>A front finds the new size when it reconnects to the grown primary, which takes about a second.</summary>
    private static readonly TimeSpan GrowthPollInterval = TimeSpan.FromMilliseconds(50);

    /// <returns>The size of the device.</returns>
    public async Task<long> ExpandAsync(string name, long requiredBytes, CancellationToken token)
    {
        long lengthBytes = 0;
        await RunAsync(name, "expansion", async () => lengthBytes = await GrowAsync(name, requiredBytes, token), token);
        return lengthBytes;
    }

    private async Task<long> GrowAsync(string name, long requiredBytes, CancellationToken token)
    {
        if (!volumes.TryGetValue(name, out StagedVolume? volume) || !volume.State.IsComplete)
        {
            throw Error(StatusCode.NotFound, $"Volume {name} is not staged on this node.");
        }

        await WaitForSizeAsync(volume, requiredBytes, token);
        LoopDevice device = devices.Find(volume.State.Device) ?? throw new IOException("its device is gone");
        await volume.StoreAsync(volume.State with { Front = volume.State.Front with { LengthBytes = volume.Front.LengthBytes } });

        StageState state = volume.State;
        VolumeTools tools = ToolsOf(name);

        // The device may have its new size already, although an interrupted call has not finished this step.
        await tools.GrowDeviceAsync(device, state.Front.LengthBytes);
        if (state.Filesystem.Length == 0)
        {
            return state.Front.LengthBytes;
        }

        // Without the mount, resize2fs would work offline, which a crash can interrupt, and xfs_growfs would find the node's filesystem.
        if (await tools.MountedAtAsync(state.StagingPath) != device.Path)
        {
            throw Error(StatusCode.FailedPrecondition, $"The filesystem is no longer mounted at {state.StagingPath}. Restart the pod.");
        }

        // The kubelet starts a pod after this error, but not after others.
        if (await tools.IsMountedReadOnlyAsync(state.StagingPath))
        {
            throw Error(StatusCode.FailedPrecondition, $"The filesystem of volume {name} is read-only, so it keeps its size.");
        }

        await GrowFilesystemAsync(volume, device);
        return state.Front.LengthBytes;
    }

    private Task GrowFilesystemAsync(StagedVolume volume, LoopDevice device)
    {
        StageState state = volume.State;
        VolumeTools tools = ToolsOf(state.Front.Name);

        // If the filesystem covered the place of the mark, the content of a file could make the next stage format the volume.
        long filesystemBytes = new FormatMark(volume.Disk, state.Front.Uid).FilesystemBytes;
        return state.Filesystem == VolumeCapabilities.Xfs
            ? tools.GrowXfsAsync(state.StagingPath, filesystemBytes)
            : GrowExt4Async(volume, device, filesystemBytes);
    }

    /// <summary>
    /// After a failed write, ext4 stores its superblock with the new size, even if the journal lacks the growth. e2fsck cannot repair that
    /// by itself. So the device rejects all writes after an error.
    /// </summary>
    private async Task GrowExt4Async(StagedVolume volume, LoopDevice device, long lengthBytes)
    {
        VolumeTools tools = ToolsOf(volume.State.Front.Name);
        await volume.ChangeExt4Async(Ext4Change.Growth, async () =>
        {
            // Writes that began earlier are not watched, so they must end first.
            await tools.SyncAsync(volume.State.StagingPath);
            await tools.GrowExt4Async(device, lengthBytes);
        });

        // resize2fs can succeed although the journal has failed.
        RequireNoDiskError(volume);
    }

    private async Task WaitForSizeAsync(StagedVolume volume, long requiredBytes, CancellationToken token)
    {
        while (!volume.IsBroken && volume.Front.LengthBytes < requiredBytes)
        {
            await Task.Delay(GrowthPollInterval, time, token);
        }

        if (volume.IsBroken)
        {
            throw Error(StatusCode.FailedPrecondition, $"Volume {volume.State.Front.Name} cannot grow on this node. {volume.Obstacle}");
        }
    }
}
