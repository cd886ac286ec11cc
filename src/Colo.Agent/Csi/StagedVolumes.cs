using System.Collections.Concurrent;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Fuse;
using Colo.Linux;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>
/// The volumes that pods use on this node, by name. This file has their life across restarts of the agent, and the rule that one call at
/// a time changes a volume.
/// </summary>
internal sealed partial class StagedVolumes(
    CsiOptions options, IVolumeFronts fronts, IVolumeLookup lookup, FrontReports reports, TimeProvider time, ILogger<StagedVolumes> log)
    : BackgroundService, IHostedLifecycleService
{
    private const string UnpublishCall = "unpublish", UnstageCall = "unstage";

    /// <summary>How long a shutdown waits for requests in flight. The next agent repeats those that take longer.</summary>
    private static readonly TimeSpan SuspendTimeout = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan CallPoll = TimeSpan.FromMilliseconds(100);

    private readonly ConcurrentDictionary<string, StagedVolume> volumes = new(StringComparer.Ordinal);

    /// <summary>The name of the call that holds each volume.</summary>
    private readonly ConcurrentDictionary<string, string> calls = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource resumed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly FormerPods formerPods = new(options);
    private DeviceDirectory devices = null!;
    private volatile bool isStopping;

    /// <summary>The longest time that <see cref="StoppingAsync"/> takes.</summary>
    public static TimeSpan StopTime => DeviceDirectory.HandOverTimeout + SuspendTimeout;

    /// <summary>How long a finished stage is kept without a pod. The kubelet's next call normally comes within a second.</summary>
    private TimeSpan UnusedTimeout => options.AbandonTimeout / 5;

    private string StateDirectory => Path.Combine(options.RunDirectory, "volumes");

    private string CacheDirectory => Path.Combine(options.RunDirectory, "caches");

    /// <summary>Opens the stored fronts, so that the agent's first report lists them. Does not wait for the keeper.</summary>
    public override Task StartAsync(CancellationToken cancellationToken)
    {
        PrivateDirectory.Create(options.RunDirectory);
        PrivateDirectory.Create(CacheDirectory);
        foreach (StageState state in StagedVolume.Load(StateDirectory, log))
        {
            Add(state);
        }

        reports.DeadMounts = DeadMounts;
        return base.StartAsync(cancellationToken);
    }

    /// <summary>Runs before any replica or front closes. The fronts stay open, because closing one gives up its grant.</summary>
    public async Task StoppingAsync(CancellationToken cancellationToken)
    {
        long start = time.GetTimestamp();
        await (devices?.HandOverAsync() ?? Task.CompletedTask);

        // If the kubelet is shutting its node down, no next agent would end a sync or an unmount that waits for its device.
        while (calls.Values.Any(call => call is UnpublishCall or UnstageCall)
            && time.GetElapsedTime(start) < DeviceDirectory.HandOverTimeout)
        {
            await Task.Delay(CallPoll, time, CancellationToken.None);
        }

        isStopping = true;
        if (devices is not null)
        {
            await Task.WhenAny(
                Task.WhenAll(volumes.Values.Select(volume => devices.SuspendAsync(volume.State.Device))),
                Task.Delay(SuspendTimeout, time, cancellationToken));
        }
    }

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        devices = await DeviceDirectory.OpenAsync(Path.Combine(options.RunDirectory, "devices"), options.KeeperSocket, log)
            .WaitAsync(stoppingToken);
        await Task.WhenAll(volumes.Values.Select(ResumeAsync));
        await RetireOrphansAsync();
        resumed.SetResult();
        if (!await FileThread.RunAsync(formerPods.SeesAnyPod))
        {
            log.NoPodCgroups(options.CgroupDirectory);
        }

        await await Task.WhenAny(WatchMountsAsync(stoppingToken), CleanUpRegularlyAsync(stoppingToken));
    }

    private async Task CleanUpRegularlyAsync(CancellationToken stoppingToken)
    {
        Task detaching = Task.CompletedTask, unpublishing = Task.CompletedTask;
        using PeriodicTimer timer = new(UnusedTimeout / 4, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            detaching = detaching.IsCompleted ? DetachRetiredAsync() : detaching;
            unpublishing = unpublishing.IsCompleted ? CleanUpAsync("the devices of ended pods", UnpublishForgottenAsync) : unpublishing;
            foreach (string name in volumes.Keys.Where(name => IsAbandoned(name) && !calls.ContainsKey(name)))
            {
                // A release may wait for its device. That must not delay the other volumes.
                _ = CleanUpAsync($"the abandoned stage of {name}", () => RunAsync(
                    name, "cleanup", () => IsAbandoned(name) ? ReleaseAsync(volumes[name]) : Task.CompletedTask, CancellationToken.None));
            }
        }
    }

    private StagedVolume Add(StageState state) =>
        volumes[state.Front.Name] = new(StateDirectory, state, fronts.Open(state.Front)) { LastWanted = time.GetTimestamp() };

    private async Task ResumeAsync(StagedVolume volume)
    {
        string reason = "the keeper does not hold it";
        try
        {
            if (await devices.TryResumeAsync(volume.State.Device, volume.Disk))
            {
                SuspendIfStopping(volume);
                return;
            }
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            reason = e.Message;
        }

        log.DeviceLost(volume.State.Front.Name, reason);
        await volume.MarkLostAsync();
    }

    /// <summary>For a device that appears after <see cref="StoppingAsync"/> has run.</summary>
    private void SuspendIfStopping(StagedVolume volume)
    {
        if (isStopping)
        {
            _ = devices.SuspendAsync(volume.State.Device);
        }
    }

    /// <summary>A kubelet that restarts after the last unpublish never unstages. If a publish does follow, it stages again.</summary>
    private bool IsAbandoned(string name) => volumes.TryGetValue(name, out StagedVolume? volume)
        && volume.State is { IsComplete: false } or { Targets.IsEmpty: true }
        && time.GetElapsedTime(volume.LastWanted) > (volume.State.IsComplete ? UnusedTimeout : options.AbandonTimeout);

    private async Task CleanUpAsync(string what, Func<Task> cleanUp)
    {
        try
        {
            await cleanUp();
        }
        catch (Exception e) when (e is RpcException or IOException or UnauthorizedAccessException)
        {
            log.NotCleanedUp(what, TextOf(e));
        }
    }

    /// <summary>
    /// Runs one change of a volume. The token ends the caller's wait, not the change: a program that uses the device cannot be stopped. The
    /// change holds the volume until it has ended.
    /// </summary>
    private async Task RunAsync(string name, string call, Func<Task> change, CancellationToken token)
    {
        if (!calls.TryAdd(name, call))
        {
            throw Error(StatusCode.Aborted, $"Another call for volume {name} is running. {WhyWaiting(name)}");
        }

        try
        {
            await HoldAsync().WaitAsync(token);
        }
        catch (OperationCanceledException)
        {
            throw Error(StatusCode.Unavailable, $"Volume {name} is not ready yet. {WhyWaiting(name)}");
        }

        async Task HoldAsync()
        {
            try
            {
                await resumed.Task.WaitAsync(token);
                await change();
            }
            catch (Exception e) when (e is not OperationCanceledException)
            {
                log.NodeCallFailed(name, call, TextOf(e));
                if (e is IOException or UnauthorizedAccessException)
                {
                    throw Error(StatusCode.Internal, $"The {call} of volume {name} failed: {e.Message}");
                }

                throw;
            }
            finally
            {
                calls.TryRemove(name, out _);
            }
        }
    }

    private string WhyWaiting(string name) =>
        !resumed.Task.IsCompleted ? "The agent waits for colo-keeper to hand over the devices of the former agent."
        : volumes.GetValueOrDefault(name)?.Obstacle ?? $"The {calls.GetValueOrDefault(name, "call")} has not finished.";

    private string? FaultOf(StagedVolume volume) =>
        volume.Obstacle ?? (resumed.Task.IsCompleted ? WhyDeviceIsUnusable(volume.State) : null)
        ?? (volume.Watch.HasStopped ? StoppedFault : null);

    private string? WhyDeviceIsUnusable(StageState state) => devices.Find(state.Device) switch
    {
        null => state.IsComplete ? "Another program has detached the device. Delete the pod to get a new device." : null,
        _ when !devices.IsServed(state.Device) => "The device's FUSE connection was aborted. Delete the pod to get a new device.",
        { HasOffsetOrLimit: true } => "A pod has changed the device's offset or size. Delete the volume's pods to get a new device.",
        _ => null,
    };

    private VolumeTools ToolsOf(string name) => new(options.ToolsSocket, name);
}
