using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Blocks;
using Colo.Linux;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>The keeper's dealings with the agent. Colo.Agent/Volumes/Guests/README.md describes the exports.</summary>
internal sealed class VmDisks(VmMachine machine, VmDirectory directory, long instanceToken)
{
    /// <summary>
    /// Without a geometry, QEMU would parse the disk's partition table, before it has changed its user. ATA prescribes these values for
    /// every disk above 8 GB. The firmware and the guest take the size from the number of sectors.
    /// </summary>
    public const string Geometry = "cyls=16383,heads=16,secs=63";

    /// <summary>Requests wait this long for an agent that restarts. Then the VM fails and boots again.</summary>
    private const int ReconnectSeconds = 300;

    /// <summary>The read of a shared CD only fails then. QEMU cannot migrate while it waits.</summary>
    private const int CdReconnectSeconds = 30;

    private static readonly TimeSpan ProbePause = TimeSpan.FromMilliseconds(200);

    /// <summary>The promotion needs the operator and the API server. After this time the VM boots again instead.</summary>
    private static readonly TimeSpan PromotionTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(50);
    private static readonly string NotPromoted = $"was not promoted within {PromotionTimeout.TotalMinutes} minutes";

    private readonly List<NbdClientDevice> watched = [];

    public VmMachine Machine { get; set; } = machine;

    public static string ScratchImageOf(int index) => $"scratch{index}.qcow";

    public static int ReconnectSecondsOf(VmDisk disk) => disk.Shared == true ? CdReconnectSeconds : ReconnectSeconds;

    /// <summary>Admits QEMU's user to the sockets. An agent of API level 2 may link them without that.</summary>
    public void ShareSockets()
    {
        foreach (string name in Machine.Disks.Select(Machine.SocketOf).Select(VmDirectory.DiskSocketName))
        {
            VmDirectory.ShareWithQemu(directory.Qemu, Path.Combine(directory.Root, name));
        }
    }

    /// <summary>Another VM may get the volume of a removed disk. The agent links its socket no more.</summary>
    public void RemoveUnusedSockets()
    {
        foreach (int socket in Enumerable.Range(0, VmRules.MaxDisks).Except(Machine.Disks.Select(Machine.SocketOf)))
        {
            File.Delete(Path.Combine(directory.Root, VmDirectory.DiskSocketName(socket)));
            File.Delete(Path.Combine(directory.Qemu, VmDirectory.DiskSocketName(socket)));
        }
    }

    /// <summary>The options of blockdev-add for a new connection of a primary.</summary>
    public JsonObject ConnectionTo(VmDisk disk) => new()
    {
        ["driver"] = "nbd",
        ["server"] = new JsonObject { ["type"] = "unix", ["path"] = VmDirectory.DiskSocketName(Machine.SocketOf(disk)) },
        ["export"] = $"{disk.Uid}@{disk.TokenFor(instanceToken)}",
        ["reconnect-delay"] = ReconnectSecondsOf(disk),
        ["discard"] = "unmap",
    };

    /// <summary>Creates the lower image of each trigger. It never holds data.</summary>
    public void CreateScratchImages()
    {
        for (int index = 0; index < Machine.OwnDisks.Count; index++)
        {
            using SafeFileHandle file = PrivateFile.Create(Path.Combine(directory.Qemu, ScratchImageOf(index)));
            RandomAccess.Write(file, TriggerImage.Create(), 0);
        }
    }

    /// <summary>Returns why the secondary VM can no longer take over, or null. A flush fails if it no longer follows a disk.</summary>
    public async Task<string?> FindLossAsync(CancellationToken token)
    {
        foreach ((int index, VmDisk disk) in Machine.OwnDisks.Index())
        {
            try
            {
                if (watched.Count == index)
                {
                    watched.Add(await ConnectAsync(disk, "secondary", token));
                }

                if (await watched[index].FlushAsync().AsTask().WaitAsync(token) != BlockStatus.Ok)
                {
                    return Loss(disk);
                }
            }
            catch (NbdClientException)
            {
                return Loss(disk);
            }
        }

        return null;
    }

    /// <summary>
    /// Call this after QEMU has left the lockstep. No disk is promoted for the VM unless all still match its memory. Returns when each has
    /// made the VM's writes durable.
    /// </summary>
    /// <exception cref="IOException">A disk no longer matches the VM's memory.</exception>
    public async Task TakeOverAsync(CancellationToken token)
    {
        foreach (NbdClientDevice device in watched)
        {
            await device.DisposeAsync();
        }

        watched.Clear();
        await RetryAsync(disk => TryFlushAsync(disk, "secondary", token), token);
        await RetryAsync(disk => TryFlushAsync(disk, "takeover", token), token);
    }

    /// <summary>The disks then reject a takeover by that secondary VM, even if a restored record orders it. May be repeated.</summary>
    /// <exception cref="NbdClientException">An agent restarts, or has no primary yet.</exception>
    public Task DropSecondaryAsync(long secondaryToken) => Task.WhenAll(Machine.OwnDisks.Select(
        async disk => await (await ConnectAsync(disk, "drop", CancellationToken.None, secondaryToken)).DisposeAsync()));

    /// <summary>The disks then serve that target of a migration, and fence the source. May be repeated.</summary>
    /// <exception cref="IOException">A disk is unavailable, or the migration was cancelled.</exception>
    public Task HandOverAsync(long targetToken, CancellationToken token) =>
        RetryAsync(disk => TryOpenAsync(disk, "handover", targetToken, token), token);

    /// <summary>On the target. True if the source has handed over all disks, or does so within a second.</summary>
    public Task<bool> HaveArrivedAsync(CancellationToken token) => TryOpenAllAsync("arrival", token);

    /// <summary>On the target. The first connection of a process is slow, and must not be the one of the pause.</summary>
    public Task WarmUpAsync(CancellationToken token) => TryOpenAllAsync("incoming", token);

    /// <summary>On the source of a migration. The disks then reject a handover to that target. May be repeated.</summary>
    /// <exception cref="IOException">A disk is unavailable, or was handed over.</exception>
    public Task DropTargetAsync(long targetToken, CancellationToken token) =>
        RetryAsync(disk => TryOpenAsync(disk, "drop", targetToken, token), token);

    /// <summary>Connects to the disk as this instance's QEMU sees it.</summary>
    /// <exception cref="NbdClientException">The agent restarts, or refuses this instance.</exception>
    public Task<NbdClientDevice> OpenAsync(VmDisk disk, bool isSecondary, CancellationToken token) =>
        ConnectAsync(disk, isSecondary ? "secondary" : null, token);

    /// <summary>Waits until the disk answers. It may be in a switchover, or its agent may restart.</summary>
    /// <returns>The last fault, or null.</returns>
    public async Task<string?> ProbeAsync(VmDisk disk, TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        string fault = "it does not answer";
        try
        {
            for (; await TryUseAsync(disk, limit.Token) is { } failure; await Task.Delay(ProbePause, limit.Token))
            {
                fault = failure;
            }

            return null;
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return fault;
        }
    }

    /// <summary>Repeats the work until it has succeeded on one connection.</summary>
    /// <exception cref="IOException">The disk stays unavailable.</exception>
    public Task RetryAsync(VmDisk disk, bool isSecondary, Func<IBlockDevice, Task> work, CancellationToken token) => RetryAsync(
        disk,
        async () =>
        {
            try
            {
                await using NbdClientDevice device = await OpenAsync(disk, isSecondary, token);
                await work(device).WaitAsync(PromotionTimeout, token);
                return null;
            }
            catch (Exception e) when (e is NbdClientException or IOException or TimeoutException)
            {
                return $"is not available: {e.Message}";
            }
        },
        token);

    private Task RetryAsync(Func<VmDisk, Task<string?>> attempt, CancellationToken token) =>
        Task.WhenAll(Machine.OwnDisks.Select(disk => RetryAsync(disk, () => attempt(disk), token)));

    /// <summary>Repeats an attempt while the disk's agent restarts, or while it fails over.</summary>
    /// <param name="attempt">Returns null if it has succeeded, and otherwise what the volume has not done.</param>
    private static async Task RetryAsync(VmDisk disk, Func<Task<string?>> attempt, CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); await attempt() is { } failure; await Task.Delay(RetryPause, token))
        {
            if (Stopwatch.GetElapsedTime(start) > PromotionTimeout)
            {
                throw new IOException($"the volume {disk.Volume} {failure}");
            }
        }
    }

    /// <returns>The fault, or null.</returns>
    private async Task<string?> TryUseAsync(VmDisk disk, CancellationToken token)
    {
        try
        {
            await using NbdClientDevice device = await OpenAsync(disk, isSecondary: false, token);
            return disk.Shared == true || await device.FlushAsync().AsTask().WaitAsync(token) == BlockStatus.Ok
                ? null
                : "it has failed a request";
        }
        catch (NbdClientException e)
        {
            // The message begins with a URI, which would fill the report.
            return e.Message.Split(": ", 2)[^1].TrimEnd('.');
        }
    }

    private async Task<bool> TryOpenAllAsync(string export, CancellationToken token) =>
        (await Task.WhenAll(Machine.OwnDisks.Select(disk => TryOpenAsync(disk, export, instanceToken, token)))).All(fault => fault is null);

    private async Task<string?> TryOpenAsync(VmDisk disk, string export, long fencingToken, CancellationToken token)
    {
        try
        {
            await (await ConnectAsync(disk, export, token, fencingToken)).DisposeAsync();
            return null;
        }
        catch (NbdClientException e)
        {
            return $"does not allow it to continue after the migration: {e.Message}";
        }
    }

    private async Task<string?> TryFlushAsync(VmDisk disk, string export, CancellationToken token)
    {
        try
        {
            await using NbdClientDevice device = await ConnectAsync(disk, export, token);
            return await device.FlushAsync().AsTask().WaitAsync(PromotionTimeout, token) == BlockStatus.Ok ? null : NotPromoted;
        }
        catch (Exception e) when (e is NbdClientException or TimeoutException)
        {
            return e is NbdClientException { Refusal: NbdOptionReply.ErrorPolicy } ? throw new IOException(Loss(disk), e) : NotPromoted;
        }
    }

    private Task<NbdClientDevice> ConnectAsync(VmDisk disk, string? export, CancellationToken token, long? otherToken = null)
    {
        string name = $"{disk.Uid}{(export is null ? "" : $"/{export}")}@{otherToken ?? disk.TokenFor(instanceToken)}";
        return NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(AgentSocketOf(disk), name) }, token);
    }

    private static string Loss(VmDisk disk) =>
        $"the volume {disk.Volume} no longer matches the memory of the secondary VM. The agent's log says why";

    private string AgentSocketOf(VmDisk disk) => Path.Combine(directory.Root, VmDirectory.DiskSocketName(Machine.SocketOf(disk)));
}
