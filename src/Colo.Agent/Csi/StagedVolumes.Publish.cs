using Colo.Csi;
using Colo.Linux;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>Publish, unpublish and statistics.</summary>
internal sealed partial class StagedVolumes
{
    /// <summary>
    /// Stages the volume again if its device or filesystem is broken. The kubelet does not, if a new pod follows the former one on the same
    /// node.
    /// </summary>
    public async Task PublishAsync(StageRequest request, string target, bool isReadOnly, CancellationToken token)
    {
        try
        {
            await RunAsync(request.Name, "publish", StageAndBindAsync, token);
        }
        catch (RpcException e) when (IsFinal(e) && e.StatusCode != StatusCode.AlreadyExists
            && volumes.GetValueOrDefault(request.Name)?.State.Targets.ContainsKey(target) == true)
        {
            // After a final error the kubelet would never unpublish the target, and its pod could not be deleted.
            throw Error(StatusCode.Unavailable, e.Status.Detail);
        }

        async Task StageAndBindAsync()
        {
            await ConfirmGrantAsync(request.Name, target, token);
            StagedVolume volume = await EnsureStagedAsync(request, target, token);
            await BindAsync(volume, request, target, isReadOnly);
            volume.LastWanted = time.GetTimestamp();
        }
    }

    public Task UnpublishAsync(string name, string target, CancellationToken token) =>
        RunAsync(name, UnpublishCall, () => UnbindAsync(name, target), token);

    /// <summary>Does not wait for other calls, so that it can report why they wait.</summary>
    public async Task<NodeGetVolumeStatsResponse> StatsAsync(string name, string path, CancellationToken token)
    {
        if (!volumes.TryGetValue(name, out StagedVolume? volume)
            || (volume.State.StagingPath != path && !volume.State.Targets.ContainsKey(path)))
        {
            throw Error(StatusCode.NotFound, $"Volume {name} is not staged or published at {path}.");
        }

        string? fault = FaultOf(volume);
        VolumeUsage[] usage = [new() { Unit = VolumeUsage.Types.Unit.Bytes, Total = volume.State.Front.LengthBytes }];
        if (fault is null && volume.State.Filesystem.Length > 0)
        {
            VolumeTools tools = ToolsOf("");
            try
            {
                usage = await tools.MountedAtAsync(path).WaitAsync(token) is null
                    ? throw Error(StatusCode.NotFound, $"The filesystem is no longer mounted at {path}.")
                    : await tools.UsageAsync(path).WaitAsync(token);
            }
            catch (RpcException e) when (IsFinal(e))
            {
                fault = TextOf(e);
            }
        }

        VolumeCondition condition = new() { Abnormal = fault is not null, Message = fault ?? "The volume works." };
        return new() { Usage = { usage }, VolumeCondition = condition };
    }

    /// <summary>
    /// The operator does not see a pod that reuses a stage. That pod may replace one that was deleted by force on the other consumer's
    /// node, and still writes. So it needs a grant of its own, or must be alone.
    /// </summary>
    private async Task ConfirmGrantAsync(string name, string target, CancellationToken token)
    {
        if (volumes.GetValueOrDefault(name) is not { IsBroken: false, Front.Granted.IsCompleted: true } volume)
        {
            return;
        }

        bool isChecked = volume.HasNewGrant;
        volume.HasNewGrant = false;
        if (isChecked || await ToolsOf(name).MountedAtAsync(target) is not null
            || await volume.Front.ConfirmGrantAsync(token) is not { } other)
        {
            return;
        }

        if (await FindPublishedAsync(volume, except: null) is { } published)
        {
            throw Error(
                StatusCode.Unavailable,
                $"Volume {name} is in use on {other} and at {published}. A further pod can start when one of them has released it.");
        }

        await ReleaseAsync(volume);
    }

    private async Task BindAsync(StagedVolume volume, StageRequest request, string target, bool isReadOnly)
    {
        VolumeTools tools = ToolsOf(request.Name);
        if (await tools.MountedAtAsync(target) is not null)
        {
            if (!volume.State.Targets.TryGetValue(target, out bool wasReadOnly) || wasReadOnly != isReadOnly)
            {
                throw Error(StatusCode.AlreadyExists, $"{target} is already mounted, with another volume or another read-only setting.");
            }

            return;
        }

        if (request.IsForOnePod && await FindOtherUserAsync(volume, target) is { } other)
        {
            throw Error(StatusCode.FailedPrecondition, $"Volume {request.Name} is ReadWriteOncePod, and another pod uses it: {other}.");
        }

        // losetup flushes a raw device while it holds the node's first free loop device. Every other losetup would wait with it.
        if (request.IsBlock && volume.Obstacle is { } obstacle)
        {
            throw Error(StatusCode.Unavailable, $"Volume {request.Name} is not ready yet. {obstacle}");
        }

        await volume.StoreAsync(volume.State with { Targets = volume.State.Targets.SetItem(target, isReadOnly) });
        await (request.IsBlock
            ? tools.BindDeviceAsync(devices.Find(volume.State.Device) ?? throw new IOException("its device is gone"), target)
            : tools.BindDirectoryAsync(request.StagingPath, target, isReadOnly));
    }

    private async Task UnbindAsync(string name, string target)
    {
        StagedVolume? volume = volumes.GetValueOrDefault(name);
        VolumeTools tools = ToolsOf(name);
        await tools.UnmountAsync(target, evenIfBusy: volume?.IsBroken ?? true);
        await tools.RemoveAsync(target);
        if (volume is not null && volume.State.Targets.ContainsKey(target))
        {
            await FileThread.RunAsync(() => formerPods.Add(volume.State.Device, target));
            await FlushRawDeviceAsync(volume.State);
            if (volume is { State: { Filesystem.Length: > 0, Targets.Count: 1 }, IsBroken: false, Obstacle: null })
            {
                // A kubelet that shuts its node down waits for this call, but not for the unstage.
                await SyncAsync(volume.State.Front.Uid, CancellationToken.None);
            }

            volume.LastWanted = time.GetTimestamp();
            await volume.StoreAsync(volume.State with { Targets = volume.State.Targets.Remove(target) });
        }
    }

    /// <summary>A kubelet that restarts just before it unpublishes a raw volume never does.</summary>
    private async Task UnpublishForgottenAsync()
    {
        foreach ((string name, StagedVolume volume) in volumes)
        {
            foreach (string target in volume.State.Targets.Keys)
            {
                if (!calls.ContainsKey(name) && await IsForgottenAsync(volume, target))
                {
                    _ = CleanUpAsync(target, () => RunAsync(name, "cleanup", UnbindIfStillForgottenAsync, CancellationToken.None));
                }

                async Task UnbindIfStillForgottenAsync()
                {
                    if (volumes.GetValueOrDefault(name) == volume && await IsForgottenAsync(volume, target))
                    {
                        await UnbindAsync(name, target);
                    }
                }
            }
        }
    }

    /// <summary>
    /// The kubelet links a raw device into the pod's directory just after each publish. It removes the link when the containers have ended,
    /// and the directory when the pod is deleted.
    /// </summary>
    private async Task<bool> IsForgottenAsync(StagedVolume volume, string target)
    {
        string targets = Path.Combine(options.KubeletDirectory, "plugins/kubernetes.io/csi/volumeDevices/publish");
        if (Path.GetRelativePath(targets, target).Split('/') is not [var persistentVolume, var uid] || !Guid.TryParse(uid, out _))
        {
            return false;
        }

        string pod = Path.Combine(options.KubeletDirectory, "pods", uid);
        return await ToolsOf("").IsMissingAsync(pod)
            || (time.GetElapsedTime(volume.LastWanted) > UnusedTimeout
                && await ToolsOf("").IsMissingAsync(Path.Combine(pod, "volumeDevices/kubernetes.io~csi", persistentVolume)));
    }

    /// <returns>The path or the UID of another pod that has the volume's device.</returns>
    private async Task<string?> FindOtherUserAsync(StagedVolume volume, string target) => await FindPublishedAsync(volume, except: target)
        ?? (await FileThread.RunAsync(formerPods.FindByDevice))[volume.State.Device].FirstOrDefault(pod => pod != formerPods.PodOf(target));

    /// <summary>A stored target counts only if it is mounted, because its publish may have failed.</summary>
    private async Task<string?> FindPublishedAsync(StagedVolume volume, string? except)
    {
        foreach (string target in volume.State.Targets.Keys.Where(target => target != except))
        {
            if (await ToolsOf(volume.State.Front.Name).MountedAtAsync(target) is not null)
            {
                return target;
            }
        }

        return null;
    }
}
