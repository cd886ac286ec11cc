using System.Collections.Concurrent;
using Colo.Linux;
using Colo.Linux.Devices;
using Grpc.Core;

namespace Colo.Agent.Csi;

/// <summary>
/// A container opens a raw device by its number, and a restarted kubelet can unstage the volume before it kills that container. If
/// another disk got the number, the container would write there. So a raw device is first retired: it stays attached, and gives errors.
/// </summary>
internal sealed partial class StagedVolumes
{
    /// <summary>Above this number, the oldest devices skip their delay. It exceeds the kubelet's default limit of pods.</summary>
    private const int MaxDelayedDevices = 128;

    /// <summary>Limits the retired devices, and those whose filesystem a process still uses, to about 1 GiB of buffers.</summary>
    private const int MaxUnstagedDevices = 256;

    /// <summary>The time at which each device was retired, by its name.</summary>
    private readonly ConcurrentDictionary<string, long> retired = new(StringComparer.Ordinal);

    private bool RetiresDevices => options.DeviceReuseDelay > TimeSpan.Zero;

    private IEnumerable<string> UnstagedDevices() =>
        devices.Names().Except(volumes.Values.Select(volume => volume.State.Device), StringComparer.Ordinal);

    /// <summary>A device without a volume may be one that the former agent has retired.</summary>
    private async Task RetireOrphansAsync()
    {
        foreach (string orphan in UnstagedDevices())
        {
            devices.Abandon(orphan);
            retired[orphan] = time.GetTimestamp();
        }

        await DetachRetiredAsync();
    }

    /// <summary>A detach that fails is repeated by a later call.</summary>
    private Task DetachRetiredAsync() => CleanUpAsync("the retired devices", async () =>
    {
        // This list comes first, because a device's former pods are stored before it is retired.
        List<KeyValuePair<string, long>> candidates = [.. retired.ToArray().OrderBy(device => device.Value)];
        ILookup<string, string> reachable = await FileThread.RunAsync(formerPods.FindByDevice);
        candidates.RemoveAll(device => reachable.Contains(device.Key));
        foreach ((int index, (string name, long since)) in candidates.Index())
        {
            if (time.GetElapsedTime(since) >= options.DeviceReuseDelay || candidates.Count - index > MaxDelayedDevices)
            {
                await CleanUpAsync($"device {name}", async () =>
                {
                    await DetachUnusedAsync(name);
                    await DetachAsync(name, ToolsOf(""));
                    retired.TryRemove(name, out _);
                });
            }
        }
    });

    /// <summary>A pod can pass its descriptor to a process that outlives it. The device stays retired until that is closed.</summary>
    private async Task DetachUnusedAsync(string name)
    {
        if (!RetiresDevices || devices.Find(name) is not { } device)
        {
            return;
        }

        try
        {
            device.UnlimitDirtyPages();
            await ToolsOf("").DetachUnusedAsync(device);
        }
        catch (RpcException) when (device.FindPins().Count > 0)
        {
            // Each attempt replaces the pin, so the next one waits for a whole delay. It comes sooner if the pin is missing.
            retired[name] = time.GetTimestamp();
            throw;
        }

        await FileThread.RunAsync(device.RestoreQueue);
    }

    /// <returns>False if a program still uses the device. It then vanishes with its last user.</returns>
    private async Task<bool> DetachAsync(string name, VolumeTools tools)
    {
        foreach (LoopDevice pin in devices.Find(name)?.FindPins() ?? [])
        {
            await tools.DetachAsync(pin);
        }

        using CancellationTokenSource patience = new(LastCloseTimeout, time);
        try
        {
            await devices.DetachAsync(name, tools.DetachAsync, patience.Token);
            return true;
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    private async Task FlushRawDeviceAsync(StageState state)
    {
        if (state.Filesystem.Length == 0 && devices.Find(state.Device) is { } device)
        {
            await ToolsOf(state.Front.Name).FlushCacheAsync(device);
        }
    }
}
