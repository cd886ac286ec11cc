using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>Writes the cached changes of a volume's pods before a snapshot, and after its last pod.</summary>
internal sealed partial class StagedVolumes
{
    /// <summary>A busy pod can keep a sync running for minutes. The snapshot is crash-consistent without it.</summary>
    private static readonly TimeSpan SyncTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Does not hold the volume, so that pods start and stop meanwhile. The timeout ends the wait, not the sync.</summary>
    public async Task SyncAsync(string uid, CancellationToken token)
    {
        if (volumes.Values.FirstOrDefault(staged => staged.State.Front.Uid == uid) is not { } volume)
        {
            return;
        }

        using CancellationTokenSource timeout = new(SyncTimeout, time);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token, timeout.Token);
        try
        {
            await resumed.Task.WaitAsync(limit.Token);

            // A sync that is already running may have passed the newest writes. So each call runs its own.
            await volume.Syncing.WaitAsync(limit.Token);
            await SyncAndReleaseAsync(volume).WaitAsync(limit.Token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            log.NotSynced(volume.State.Front.Name, $"the sync takes longer than {SyncTimeout.TotalSeconds:0} s");
        }
    }

    private async Task SyncAndReleaseAsync(StagedVolume volume)
    {
        StageState state = volume.State;
        try
        {
            if (state is not { IsComplete: true, IsDetaching: false } || devices.Find(state.Device) is not { } device)
            {
                return;
            }

            // With a key of its own, the keeper also refuses a second sync after a restart of the agent.
            VolumeTools tools = ToolsOf($"{state.Front.Name}/sync");
            if (state.Filesystem.Length == 0)
            {
                await tools.SyncAsync(device);
            }
            else if (await tools.MountedAtAsync(state.StagingPath) == device.Path)
            {
                await tools.SyncAsync(state.StagingPath);
            }
        }
        catch (Exception e) when (e is RpcException or IOException or UnauthorizedAccessException)
        {
            log.NotSynced(state.Front.Name, TextOf(e));
        }
        finally
        {
            volume.Syncing.Release();
        }
    }
}
