using System.Collections.Immutable;
using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Blocks;
using Colo.Linux;

namespace Colo.Agent.Csi;

/// <summary>A change of ext4 that would damage it if it continued after a disk error.</summary>
internal enum Ext4Change
{
    None,
    Repair,
    Growth,
}

/// <summary>The state from which the next agent resumes a volume. It is stored before its device or a mount is created.</summary>
/// <param name="Device">The device's name. Each stage has a new one, because a program may still use the device of a former stage.</param>
/// <param name="Filesystem">Empty for a raw block device.</param>
internal sealed record StageState(FrontSpec Front, string Device, string StagingPath, string Filesystem, string BootId)
{
    /// <summary>True once a stage has succeeded.</summary>
    public bool IsComplete { get; init; }

    /// <summary>True once the device is being detached. It must not be used again, because it vanishes with its last user.</summary>
    public bool IsDetaching { get; init; }

    /// <summary>Stored because e2fsck and resize2fs outlive the agent that started them. The repeated call resets it.</summary>
    public Ext4Change Change { get; init; }

    /// <summary>The error of a request during a stage or a growth. <see cref="StagedDisk"/> then rejects all writes.</summary>
    public BlockStatus? DiskError { get; init; }

    /// <summary>The paths at which the volume is published, and whether each is read-only.</summary>
    public required ImmutableDictionary<string, bool> Targets { get; init; }
}

/// <summary>A volume that this node has staged or is staging.</summary>
/// <remarks>Only the call that holds the volume changes it, except for <see cref="StopWritesAsync"/>.</remarks>
internal sealed class StagedVolume(string directory, StageState state, IVolumeFront front)
{
    private readonly Lock storing = new();
    private volatile StageState state = state;
    private volatile bool isLost;

    public StageState State => state;

    public IVolumeFront Front => front;

    public IBlockDevice Disk => new StagedDisk(this);

    public FilesystemWatch Watch { get; } = new();

    /// <summary>Held while a sync for a snapshot runs.</summary>
    public SemaphoreSlim Syncing { get; } = new(1);

    /// <summary>Guards the next two.</summary>
    public Lock Freezing { get; } = new();

    /// <summary>The latest freeze for a snapshot.</summary>
    public FilesystemFreeze? Freeze { get; set; }

    /// <summary>The programs that freeze or thaw the filesystem. They run one after the other.</summary>
    public Task FreezePrograms { get; set; } = Task.CompletedTask;

    /// <summary>When the kubelet last tried to stage, publish or unpublish the volume, as a timestamp of the TimeProvider.</summary>
    public long LastWanted { get; set; }

    /// <summary>The last call was the stage that obtained the grant. So the operator has just checked the other consumer.</summary>
    public bool HasNewGrant { get; set; }

    public bool StopsOnError => state is { Change: not Ext4Change.None } or { IsComplete: false, IsDetaching: false };

    /// <summary>True if the device rejects all writes, and always will.</summary>
    public bool IsBroken => isLost || front.IsRevoked || state.DiskError is not null;

    public string? Obstacle => isLost
        ? "The device was lost, because the keeper ended or the kubelet hung while no agent ran. Delete the pod to get a new device."
        : state is { IsComplete: true, DiskError: { } error }
            ? $"A write failed while the filesystem grew ({error}). Remove the cause, and delete the pod to get a new device."
            : front.Obstacle;

    private string File => Path.Combine(directory, state.Front.Uid + ".json");

    /// <summary>Reads the states of this boot, and deletes all other files. No device or mount survives a reboot.</summary>
    public static IEnumerable<StageState> Load(string directory, ILogger log)
    {
        PrivateDirectory.Create(directory);
        foreach (string file in Directory.GetFiles(directory))
        {
            if (Path.GetExtension(file) == ".json" && Read(file, log) is { } stored && stored.BootId == BootId.Current)
            {
                yield return stored;
            }
            else
            {
                System.IO.File.Delete(file);
            }
        }
    }

    public Task StoreAsync(StageState next) => FileThread.RunAsync(() =>
    {
        lock (storing)
        {
            Store(next with { DiskError = state.DiskError });
        }
    });

    /// <summary>Runs programs whose requests <see cref="StagedDisk"/> must watch.</summary>
    public async Task ChangeExt4Async(Ext4Change change, Func<Task> programs)
    {
        await StoreAsync(state with { Change = change });
        try
        {
            await programs();
        }
        finally
        {
            await StoreAsync(state with { Change = Ext4Change.None });
        }
    }

    /// <summary>Has an effect only while <see cref="StopsOnError"/> is true.</summary>
    public Task StopWritesAsync(BlockStatus error) => FileThread.RunAsync(() =>
    {
        lock (storing)
        {
            if (!StopsOnError || state.DiskError is not null)
            {
                return;
            }

            try
            {
                Store(state with { DiskError = error });
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // Only the next agent needs the file.
                state = state with { DiskError = error };
            }
        }
    });

    /// <summary>Gives up the front, so that another node can use the volume.</summary>
    public ValueTask MarkLostAsync()
    {
        isLost = true;
        return front.DisposeAsync();
    }

    /// <summary>Deletes the state first, so that no later agent resumes a token that was given up.</summary>
    public async Task ForgetAsync()
    {
        await FileThread.RunAsync(() => WholeFile.Delete(File));
        if (!isLost)
        {
            await front.DisposeAsync();
        }

        if (state.Front.CacheFile is { } cache)
        {
            await FileThread.RunAsync(() => WholeFile.Delete(cache));
        }
    }

    private void Store(StageState next)
    {
        WholeFile.Replace(File, JsonSerializer.SerializeToUtf8Bytes(next, StageJson.Default.StageState));
        state = next;
    }

    private static StageState? Read(string file, ILogger log)
    {
        try
        {
            return JsonSerializer.Deserialize(System.IO.File.ReadAllBytes(file), StageJson.Default.StageState);
        }
        catch (JsonException e)
        {
            log.DeviceLost(Path.GetFileNameWithoutExtension(file), $"{file} is damaged: {e.Message}");
            return null;
        }
    }
}

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, RespectNullableAnnotations = true, RespectRequiredConstructorParameters = true)]
[JsonSerializable(typeof(StageState))]
internal sealed partial class StageJson : JsonSerializerContext;
