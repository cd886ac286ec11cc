using System.Diagnostics;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>The keeper's dealings with the agent. Colo.Agent/Volumes/Guests/README.md describes the exports.</summary>
internal sealed class VmDisks(VmMachine machine, string socketDirectory, VmDirectory directory, long instanceToken)
{
    /// <summary>The promotion needs the operator and the API server. After this time the VM boots again instead.</summary>
    private static readonly TimeSpan PromotionTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(50);

    public static string SocketOf(int index) => $"disk{index}.sock";

    public static string ScratchImageOf(int index) => $"scratch{index}.qcow";

    /// <summary>QEMU gets links, so that it cannot reach other volumes. An agent that restarts creates new sockets.</summary>
    public void LinkSockets()
    {
        foreach ((int index, VmDisk disk) in machine.Disks.Index())
        {
            PrivateFile.TryLink(AgentSocketOf(disk), Path.Combine(directory.Qemu, SocketOf(index)));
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

    /// <summary>Returns when each disk is promoted with this VM's writes, and has made them durable.</summary>
    /// <exception cref="IOException">A disk no longer matches the VM's memory.</exception>
    public Task TakeOverAsync(CancellationToken token) => Task.WhenAll(machine.Disks.Select(disk => TakeOverAsync(disk, token)));

    private async Task TakeOverAsync(VmDisk disk, CancellationToken token)
    {
        NbdClientOptions options = new() { Endpoint = NbdEndpoint.Unix(AgentSocketOf(disk), $"{disk.Uid}/takeover@{instanceToken}") };
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryPause, token))
        {
            try
            {
                await using NbdClientDevice device = await NbdClient.ConnectAsync(options, token);
                if (await device.FlushAsync().AsTask().WaitAsync(PromotionTimeout, token) == BlockStatus.Ok)
                {
                    return;
                }
            }
            catch (NbdClientException e) when (e.Refusal == NbdOptionReply.ErrorPolicy)
            {
                throw new IOException($"the volume {disk.Volume} rejects the takeover, because the secondary no longer follows it", e);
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

    private string AgentSocketOf(VmDisk disk) => Path.Combine(socketDirectory, disk.Uid + ".sock");
}
