using Grpc.Core;

namespace Colo.Agent.Csi;

// When the keeper's pod may be replaced.
internal sealed partial class StagedVolumes
{
    /// <summary>False if this agent holds all devices, and no program in the keeper's pod changes a volume or may wait for one.</summary>
    public async Task<bool> NeedsKeeperAsync()
    {
        if (!resumed.Task.IsCompleted || isStopping || volumes.Values.Any(volume => volume is { IsBroken: false, Obstacle: not null }))
        {
            return true;
        }

        // A former agent may have started mkfs or fsck. The keeper rejects other programs for that volume until it has ended.
        foreach ((string name, StagedVolume volume) in volumes)
        {
            if (calls.IsEmpty && !volume.State.IsComplete && await IsBusyAsync(name))
            {
                return true;
            }
        }

        return !calls.IsEmpty;
    }

    private async Task<bool> IsBusyAsync(string name)
    {
        try
        {
            await ToolsOf(name).MountedAtAsync("/");
            return false;
        }
        catch (RpcException e)
        {
            return e.StatusCode == StatusCode.Aborted;
        }
    }
}
