using System.Diagnostics;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>The keeper's dealings with the agent. Colo.Agent/Volumes/Guests/README.md describes the exports.</summary>
internal sealed class VmDisks(VmMachine machine, VmDirectory directory, long instanceToken)
{
    /// <summary>The promotion needs the operator and the API server. After this time the VM boots again instead.</summary>
    private static readonly TimeSpan PromotionTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(50);

    private readonly List<NbdClientDevice> watched = [];

    public static string ScratchImageOf(int index) => $"scratch{index}.qcow";

    /// <summary>Passes the agent's links on to QEMU. An older agent does not do that itself.</summary>
    public void LinkSockets()
    {
        foreach (string name in Enumerable.Range(0, machine.Disks.Count).Select(VmDirectory.DiskSocketName))
        {
            VmDirectory.ShareWithQemu(directory.Qemu, Path.Combine(directory.Root, name));
            PrivateFile.TryLink(Path.Combine(directory.Root, name), Path.Combine(directory.Qemu, name));
        }
    }

    /// <summary>Creates the lower image of each trigger. It never holds data.</summary>
    public void CreateScratchImages()
    {
        for (int index = 0; index < machine.Disks.Count; index++)
        {
            using SafeFileHandle file = PrivateFile.Create(Path.Combine(directory.Qemu, ScratchImageOf(index)));
            RandomAccess.Write(file, TriggerImage.Create(), 0);
        }
    }

    /// <summary>Returns why the secondary VM can no longer take over, or null. A flush fails if it no longer follows a disk.</summary>
    public async Task<string?> FindLossAsync(CancellationToken token)
    {
        foreach ((int index, VmDisk disk) in machine.Disks.Index())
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
        await Task.WhenAll(machine.Disks.Select(disk => FlushAsync(disk, "secondary", token)));
        await Task.WhenAll(machine.Disks.Select(disk => FlushAsync(disk, "takeover", token)));
    }

    /// <summary>The disks then reject a takeover by that secondary VM, even if a restored record orders it. May be repeated.</summary>
    /// <exception cref="NbdClientException">An agent restarts, has no primary yet, or is too old to know this export.</exception>
    public Task DropSecondaryAsync(long secondaryToken) => Task.WhenAll(machine.Disks.Select(
        async disk => await (await ConnectAsync(disk, "drop", CancellationToken.None, secondaryToken)).DisposeAsync()));

    /// <summary>On the target of a migration. The disks then serve it, and fence the source. May be repeated.</summary>
    /// <exception cref="IOException">A disk is unavailable, or the migration was cancelled.</exception>
    public Task HandOverAsync(CancellationToken token) => OpenAllAsync("handover", instanceToken, token);

    /// <summary>On the source of a migration. The disks then reject a handover to that target. May be repeated.</summary>
    /// <exception cref="IOException">A disk is unavailable, or was handed over.</exception>
    public Task DropTargetAsync(long targetToken, CancellationToken token) => OpenAllAsync("drop", targetToken, token);

    private Task OpenAllAsync(string export, long fencingToken, CancellationToken token) => Task.WhenAll(machine.Disks.Select(async disk =>
    {
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryPause, token))
        {
            try
            {
                await (await ConnectAsync(disk, export, token, fencingToken)).DisposeAsync();
                return;
            }
            catch (NbdClientException e)
            {
                // An agent restarts, or the disk fails over.
                if (Stopwatch.GetElapsedTime(start) > PromotionTimeout)
                {
                    throw new IOException($"the volume {disk.Volume} does not allow it to continue after the migration: {e.Message}", e);
                }
            }
        }
    }));

    private async Task FlushAsync(VmDisk disk, string export, CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryPause, token))
        {
            try
            {
                await using NbdClientDevice device = await ConnectAsync(disk, export, token);
                if (await device.FlushAsync().AsTask().WaitAsync(PromotionTimeout, token) == BlockStatus.Ok)
                {
                    return;
                }
            }
            catch (NbdClientException e) when (e.Refusal == NbdOptionReply.ErrorPolicy)
            {
                throw new IOException(Loss(disk), e);
            }
            catch (Exception e) when (e is NbdClientException or TimeoutException)
            {
                // The disk is not promoted yet, or its agent restarts.
            }

            if (Stopwatch.GetElapsedTime(start) > PromotionTimeout)
            {
                throw new IOException($"the volume {disk.Volume} was not promoted within {PromotionTimeout.TotalMinutes} minutes");
            }
        }
    }

    private Task<NbdClientDevice> ConnectAsync(VmDisk disk, string export, CancellationToken token, long? otherToken = null)
    {
        string name = $"{disk.Uid}/{export}@{otherToken ?? instanceToken}";
        return NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(AgentSocketOf(disk), name) }, token);
    }

    private static string Loss(VmDisk disk) =>
        $"the volume {disk.Volume} no longer matches the memory of the secondary VM. The agent's log says why";

    private string AgentSocketOf(VmDisk disk) =>
        Path.Combine(directory.Root, VmDirectory.DiskSocketName(machine.Disks.Index().First(each => each.Item == disk).Index));
}
