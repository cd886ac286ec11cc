using System.Security.Cryptography;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Csi;
using Colo.Linux;
using Colo.Linux.Devices;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>Stage and unstage. Each step first checks whether it is done, so an interrupted call can be repeated.</summary>
internal sealed partial class StagedVolumes
{
    /// <summary>Leaves room for a suffix in the 255 bytes of a file name.</summary>
    private const int MaxDevicePrefixLength = 200;

    /// <summary>
    /// How long an unstage waits for other programs to close the device. udev needs a moment. A leaked mount never closes it, and must not
    /// keep the volume from moving.
    /// </summary>
    private static readonly TimeSpan LastCloseTimeout = TimeSpan.FromSeconds(10);

    public Task StageAsync(StageRequest request, CancellationToken token) => RunAsync(
        request.Name,
        "stage",
        async () =>
        {
            StagedVolume? former = volumes.GetValueOrDefault(request.Name);
            StagedVolume volume = await EnsureStagedAsync(request, target: null, token);
            volume.HasNewGrant = volume != former;
        },
        token);

    public Task UnstageAsync(string name, string stagingPath, CancellationToken token) => RunAsync(
        name,
        UnstageCall,
        () => !volumes.TryGetValue(name, out StagedVolume? volume) ? ToolsOf(name).UnmountAsync(stagingPath, evenIfBusy: true)
            : volume.State.StagingPath == stagingPath ? ReleaseAsync(volume)
            : Task.CompletedTask,
        token);

    /// <param name="target">The path that the caller is about to publish.</param>
    private async Task<StagedVolume> EnsureStagedAsync(StageRequest request, string? target, CancellationToken token)
    {
        // This also fails while a program of the former agent, such as mkfs, still uses the device.
        await ToolsOf(request.Name).MountedAtAsync(request.StagingPath);
        StagedVolume volume = await FindUsableAsync(request, target) ?? await OpenAsync(request, token);
        try
        {
            LoopDevice device = await AttachAsync(volume, token);
            if (!request.IsBlock)
            {
                await MountAsync(volume, device, request);
                if (volume.State is { IsComplete: false, Front.IsCopy: true } && !request.IsReadOnly)
                {
                    await GrowCopyAsync(volume, device, request);
                }
            }

            if (!volume.State.IsComplete)
            {
                await volume.StoreAsync(volume.State with { IsComplete = true });
                RequireNoDiskError(volume);
                log.Staged(request.Name, device.Path);
            }

            return volume;
        }
        catch (Exception e) when (IsFinal(e) && volume.State is { IsComplete: false } or { DiskError: not null })
        {
            await CleanUpAsync($"the failed stage of {request.Name}", () => ReleaseAsync(volume));

            // Report a disk error instead, because e2fsck and mount describe it as a damaged filesystem.
            RequireNoDiskError(volume);
            throw;
        }
        finally
        {
            volume.LastWanted = time.GetTimestamp();
        }
    }

    private static void RequireNoDiskError(StagedVolume volume)
    {
        if (volume.State.DiskError is { } error)
        {
            throw new IOException(error == BlockStatus.NoSpace ? "its pools are full. Free some space there" : $"its disk failed ({error})");
        }
    }

    /// <summary>Releases an earlier stage that cannot be continued.</summary>
    private async Task<StagedVolume?> FindUsableAsync(StageRequest request, string? target)
    {
        if (!volumes.TryGetValue(request.Name, out StagedVolume? volume))
        {
            return null;
        }

        StageState state = volume.State;
        bool isSame = state.StagingPath == request.StagingPath && state.Filesystem == request.Filesystem;
        if (!isSame && state.IsComplete)
        {
            string kind = state.Filesystem.Length == 0 ? "a block device" : state.Filesystem;
            throw Error(StatusCode.AlreadyExists, $"Volume {request.Name} is already staged as {kind} at {state.StagingPath}.");
        }

        bool isUsable = isSame && !volume.IsBroken && !volume.Watch.HasStopped && !state.IsDetaching && WhyDeviceIsUnusable(state) is null;

        // The check runs without the volume's key, so that it blocks no other call if it hangs.
        bool hasStopped = isUsable && state.IsComplete && request is { IsBlock: false, IsReadOnly: false }
            && await ToolsOf("").HasStoppedAsync(state.StagingPath);
        if (isUsable && !hasStopped)
        {
            return volume;
        }

        // The kubelet repeats a publish if the filesystem failed before the pod started, for example while it applied fsGroup.
        bool isUnused = target is not null && !request.IsBlock && await FileThread.RunAsync(() => formerPods.HasNoProcesses(target));

        // A pod can open its device by number for as long as it runs. After a release, that number could belong to another volume.
        if (await FindPublishedAsync(volume, except: isUnused ? target : null) is { } published)
        {
            string? reason = hasStopped ? StoppedFault : FaultOf(volume);
            throw Error(
                StatusCode.FailedPrecondition,
                $"Volume {request.Name} needs a new device. First delete the pod that uses the former one at {published}. {reason}");
        }

        await ReleaseAsync(volume);
        return null;
    }

    private async Task<StagedVolume> OpenAsync(StageRequest request, CancellationToken token)
    {
        if (UnstagedDevices().Count() >= MaxUnstagedDevices)
        {
            throw Error(
                StatusCode.ResourceExhausted,
                $"This node has {MaxUnstagedDevices} devices of unstaged volumes. Delete the pods that still have them open.");
        }

        FrontSpec front = await lookup.FindAsync(request.Name, request.IsShared ? ConsumerAccess.Shared : ConsumerAccess.Exclusive, token);
        front = front with { CacheFile = Path.Combine(CacheDirectory, front.Uid) };
        string prefix = request.Name[..Math.Min(request.Name.Length, MaxDevicePrefixLength)];
        string device = $"{prefix}-{RandomNumberGenerator.GetHexString(8, lowercase: true)}";
        try
        {
            return Add(new(front, device, request.StagingPath, request.Filesystem, BootId.Current) { Targets = [] });
        }
        catch (TooManyFrontsException e)
        {
            throw Error(StatusCode.ResourceExhausted, e.Message);
        }
    }

    private async Task<LoopDevice> AttachAsync(StagedVolume volume, CancellationToken token)
    {
        string name = volume.State.Device;
        if (devices.Find(name) is { } attached)
        {
            return attached;
        }

        long granted = await volume.Front.Granted.WaitAsync(token);

        // Wait for the primary here, because later steps cannot be interrupted.
        const int FirstBytes = 4096;
        BlockStatus status = await volume.Front.ReadAsync(0, new byte[FirstBytes]).AsTask().WaitAsync(token);
        if (status != BlockStatus.Ok)
        {
            throw new IOException(volume.Obstacle ?? $"its first block cannot be read ({status})");
        }

        FrontSpec front = volume.State.Front with { Token = granted, LengthBytes = volume.Front.LengthBytes };
        await volume.StoreAsync(volume.State with { Front = front });
        await devices.AttachAsync(name, volume.Disk, (long)options.MaxDirtyMib << 20);
        SuspendIfStopping(volume);
        return devices.Find(name) ?? throw new IOException("another program has detached its loop device");
    }

    private async Task MountAsync(StagedVolume volume, LoopDevice device, StageRequest request)
    {
        VolumeTools tools = ToolsOf(request.Name);
        if (await tools.MountedAtAsync(request.StagingPath) is { } source)
        {
            if (source != device.Path)
            {
                throw Error(StatusCode.AlreadyExists, $"{source} is mounted at {request.StagingPath}. Unmount it on the node.");
            }

            return;
        }

        string filesystem = request.Filesystem;
        FormatMark mark = new(volume.Disk, volume.State.Front.Uid);
        if (await mark.MayFormatAsync())
        {
            await FormatAsync(mark, device, request);
        }
        else if (await tools.ProbeAsync(device, filesystem) is var found && found != filesystem)
        {
            throw Error(
                StatusCode.FailedPrecondition,
                found.Length > 0
                    ? $"Volume {request.Name} contains {found}, not {filesystem}. Correct the fsType of its PersistentVolume."
                    : $"Volume {request.Name} contains data but no readable filesystem, so it is not formatted. "
                        + "Use it with volumeMode Block to examine or repair it.");
        }
        else if (filesystem == VolumeCapabilities.Ext4 && !request.IsReadOnly)
        {
            await RepairExt4Async(volume, device);
        }

        List<string> flags = [.. request.MountFlags];
        if (request.IsReadOnly)
        {
            flags.Add("ro");
        }

        if (filesystem == VolumeCapabilities.Xfs)
        {
            // A leaked mount of a former device has the same UUID.
            flags.Add("nouuid");
        }

        await tools.MountAsync(device, request.StagingPath, filesystem, flags);
    }

    private Task RepairExt4Async(StagedVolume volume, LoopDevice device) => volume.ChangeExt4Async(Ext4Change.Repair, async () =>
    {
        string name = volume.State.Front.Name;
        bool checksEverything = await Ext4Superblock.ShowsInterruptedRepairAsync(volume.Disk);
        if (await ToolsOf(name).RepairExt4Async(device, checksEverything) is { } report)
        {
            log.FilesystemRepaired(name, report);
        }
    });

    /// <summary>The kubelet does not expand a clone that is larger than its source. A tool that fails is only logged.</summary>
    private async Task GrowCopyAsync(StagedVolume volume, LoopDevice device, StageRequest request)
    {
        try
        {
            await GrowFilesystemAsync(volume, device);
        }
        catch (RpcException e)
        {
            log.CopyNotGrown(request.Name, e.Status.Detail);
        }
    }

    private async Task FormatAsync(FormatMark mark, LoopDevice device, StageRequest request)
    {
        if (request.IsReadOnly)
        {
            throw Error(StatusCode.FailedPrecondition, $"Volume {request.Name} has no filesystem yet. Mount it for writing once.");
        }

        log.Formatting(request.Name, request.Filesystem);
        await mark.SetAsync();
        await ToolsOf(request.Name).FormatAsync(device, request.Filesystem, mark.FilesystemBytes);
        await mark.ClearAsync();
    }

    /// <summary>Undoes a stage, however far it got.</summary>
    private async Task ReleaseAsync(StagedVolume volume)
    {
        StageState state = volume.State;
        VolumeTools tools = ToolsOf(state.Front.Name);
        if (devices.Find(state.Device) is { } device)
        {
            await RequireEndedPodsAsync(volume);
            foreach (string target in state.Targets.Keys)
            {
                await tools.UnmountAsync(target, volume.IsBroken);
            }

            if (await tools.MountedAtAsync(state.StagingPath) == device.Path)
            {
                await tools.ThawAsync(state.StagingPath);
                await tools.SyncAsync(state.StagingPath);
                await volume.Watch.Running;
                await tools.UnmountAsync(state.StagingPath, volume.IsBroken);
            }

            await FlushRawDeviceAsync(state);
            await volume.StoreAsync(state with { IsComplete = false, IsDetaching = true });
        }

        bool retires = RetiresDevices && state.Filesystem.Length == 0;
        if (!retires && !await DetachAsync(state.Device, tools))
        {
            log.StillInUse(state.Front.Name);
        }

        await volume.ForgetAsync();
        if (retires)
        {
            retired[state.Device] = time.GetTimestamp();
        }

        volumes.TryRemove(state.Front.Name, out _);
        log.Unstaged(state.Front.Name);
    }

    /// <summary>
    /// A running pod keeps its working device. Rejecting the unpublish instead could deadlock, because the kubelet kills a pod's last
    /// processes only after that call.
    /// </summary>
    private Task RequireEndedPodsAsync(StagedVolume volume) => FileThread.RunAsync(() =>
    {
        StageState state = volume.State;
        foreach (string target in state.Targets.Keys)
        {
            formerPods.Add(state.Device, target);
        }

        if (!volume.IsBroken && formerPods.FindByDevice()[state.Device].FirstOrDefault() is { } pod)
        {
            throw Error(StatusCode.FailedPrecondition, $"Volume {state.Front.Name} stays staged, because the pod with UID {pod} still runs.");
        }
    });
}
