using System.Diagnostics;
using System.Net;
using System.Text.Json.Nodes;
using static Colo.VmKeeper.MemoryCopy;

namespace Colo.VmKeeper;

/// <summary>
/// The QMP commands of QEMU's COLO. The primary connects to the secondary with TLS to send its memory. If it compares packets, it
/// also mirrors those that the guest receives, and gets the secondary's answers.
/// </summary>
internal sealed class LockstepCommands(QmpClient monitor, VmMachine machine, VmDirectory directory)
{
    /// <summary>QEMU looks this often for packets that have waited long enough to cause a checkpoint.</summary>
    private const int ScanMilliseconds = 1;

    /// <summary>
    /// A packet waits this long for its twin. The first answer on a new connection has none, because the guests choose different sequence
    /// numbers. QEMU's filter-rewriter would hide that, but no later secondary inherits its offsets.
    /// </summary>
    private const int CompareMilliseconds = 30;

    /// <summary>Longer than any interval of checkpoints.</summary>
    private const int NeverMilliseconds = 3_600_000;

    /// <summary>Both ends of a stream of frames need the same value.</summary>
    private const string HasHeader = "vnet_hdr_support";

    /// <summary>Leaves room for a busy node.</summary>
    private static readonly TimeSpan LastScanTime = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The holder shares its processors with a busy guest. That guest's frames pass until the copy of the memory ends.</summary>
    private static readonly TimeSpan HolderStartTimeout = TimeSpan.FromMinutes(1);

    /// <summary>QEMU first finishes loading a checkpoint, and the disks may have to fail over before it can stop the VM.</summary>
    private static readonly TimeSpan LeaveTimeout = TimeSpan.FromMinutes(2);

    /// <summary>A keeper that has restarted may have missed the event, and QEMU has no query for it. The disks wait 30 s.</summary>
    private static readonly TimeSpan ThreadEndTimeout = TimeSpan.FromSeconds(10);

    private readonly MemoryCopy copy = new(monitor, directory);

    public QmpClient Monitor => monitor;

    /// <summary>On the secondary.</summary>
    public async Task<VmEndpoint> ListenAsync(string address, VmOrder order, CancellationToken token)
    {
        VmEndpoint endpoint = NewEndpoint(address, order);
        await copy.PrepareAsync(endpoint, "server", isLockstep: true, token);
        for (int i = 0; i < machine.Networks.Count; i++)
        {
            foreach (string id in (string[])[$"{Remote}input{i}", $"{Remote}output{i}"])
            {
                await ListeningPorts.ListenInQemuAsync(
                    address, ports => AddSocketAsync(
                        id, ports, new() { ["server"] = true, ["wait"] = false, ["tls-creds"] = Key }, token));

                // The description is "disconnected:tcp:ADDRESS:PORT,server=on".
                QmpValue devices = await monitor.RunAsync("query-chardev", null, token);
                endpoint.PacketPorts.Add(devices.First(device => device["label"].Text == id)["filename"].Port);
            }

            await AddFilterAsync("filter-redirector", $"{Pair}from-primary{i}", i, "tx", ("indev", $"{Remote}input{i}"), token);
            string output = endpoint.ComparesPackets ? $"{Remote}output{i}" : await AddNullAsync($"{Pair}null{i}", token);
            await AddFilterAsync("filter-redirector", $"{Pair}to-primary{i}", i, "rx", ("outdev", output), token);
        }

        return endpoint;
    }

    /// <summary>On the primary. Begins to copy the memory. The guest's packets pass as before.</summary>
    public async Task ProtectAsync(VmEndpoint secondary, TimeSpan interval, HolderProcess holder, CancellationToken token)
    {
        IPEndPoint address = AddressOf(secondary, packetPorts: 2 * machine.Networks.Count);
        await copy.PrepareAsync(secondary, "client", isLockstep: true, token);
        await SetIntervalAsync(interval, token);
        foreach ((int at, int port) in secondary.PacketPorts.Index().Where(_ => secondary.ComparesPackets))
        {
            // Only with reconnect-ms does QEMU connect in the background. Otherwise an unreachable node would stop the VM.
            string id = $"{Remote}{(at % 2 == 0 ? "input" : "output")}{at / 2}";
            JsonObject settings = new() { ["server"] = false, ["reconnect-ms"] = 1000, ["tls-creds"] = Key };
            await AddSocketAsync(id, Tcp(secondary.Address, port), settings, token);
        }

        await UntilConnectedAsync(Remote, ConnectTimeout, $"{secondary.Address} cannot be reached", token);
        for (int i = 0; i < machine.Networks.Count; i++)
        {
            await AddComparisonAsync(i, secondary.ComparesPackets, token);
        }

        if (machine.Networks.Count > 0)
        {
            holder.Start(secondary.ComparesPackets, machine.Networks.Select(machine.HasOffloads));
            await UntilConnectedAsync(Holder, HolderStartTimeout, "the process that holds the guest's frames does not start", token);
        }

        await MemoryChannel.SendAsync(monitor, address, relay: secondary.RelayAddress.Length > 0 ? directory : null, token);
    }

    public Task SetIntervalAsync(TimeSpan interval, CancellationToken token) =>
        monitor.RunAsync("migrate-set-parameters", new() { ["x-checkpoint-delay"] = (long)interval.TotalMilliseconds }, token);

    /// <summary>Only for a lockstep that compares no packets.</summary>
    public async Task SetHoldAsync(int milliseconds, CancellationToken token)
    {
        for (int i = 0; i < machine.Networks.Count; i++)
        {
            JsonObject timeout = new() { ["path"] = $"{Pair}compare{i}", ["property"] = "compare_timeout", ["value"] = milliseconds };
            await monitor.TryRunAsync("qom-set", timeout, token);
        }
    }

    /// <summary>The command is out of band, so QEMU answers it also while it waits for the other VM or for a disk.</summary>
    public async Task<bool> IsFrozenAsync(TimeSpan timeout, CancellationToken token)
    {
        try
        {
            await monitor.RunOutOfBandAsync("query-yank", null, token).WaitAsync(timeout, token);
            return false;
        }
        catch (Exception e) when (e is TimeoutException || e.InnerException is TimeoutException)
        {
            return true;
        }
    }

    /// <summary>True once both VMs run from the same state. Each resumes only after the disks' first checkpoint.</summary>
    public async Task<bool> HasBegunAsync(CancellationToken token) =>
        await IsInColoAsync(token) && (await monitor.RunAsync("query-status", null, token))["running"].IsTrue;

    /// <summary>
    /// QEMU stops the VM for the last part of the copy. Only then do the guest's packets begin to be held, so that the pause of its clients
    /// does not grow with the copy.
    /// </summary>
    /// <returns>The number of bytes that were copied so far.</returns>
    /// <exception cref="IOException">The copy has failed.</exception>
    public async Task<long> AdvanceCopyAsync(bool comparesPackets, Convergence convergence, CancellationToken token)
    {
        QmpValue migration = await copy.QueryAsync(token);
        if (migration["status"].OptionalText == "pre-switchover")
        {
            for (int i = 0; i < machine.Networks.Count; i++)
            {
                await AddFiltersAsync(i, comparesPackets, token);
            }

            await copy.SendLastPassAsync(token);
        }

        if (convergence.IsHopeless(migration))
        {
            throw new IOException("the guest changes its memory faster than the link carries it, although it was throttled by 99 %");
        }

        return IsOver(migration) ? throw FailureOf(migration) : migration["ram"]["transferred"].OptionalNumber ?? 0;
    }

    /// <summary>Ends the lockstep, or the copy that precedes it. Can be repeated.</summary>
    public async Task ContinueAsPrimaryAsync(CancellationToken token)
    {
        await copy.CutConnectionsAsync(token);

        // The cut has ended the holder, so the held frames are lost. Once the filters are gone, new frames leave at once.
        await RemoveObjectsAsync(Pair + "filter", token);
        await StopScansAsync(token);
        await RemoveObjectsAsync(Pair + "compare", token);
        bool hasLeftColo = false;
        await UntilAsync(
            async () =>
            {
                QmpValue migration = await copy.QueryAsync(token);
                if (migration["status"].OptionalText != "colo")
                {
                    await monitor.RunAsync("migrate_cancel", null, token);
                }
                else if (!hasLeftColo)
                {
                    await monitor.TryRunAsync("x-colo-lost-heartbeat", null, token);
                    hasLeftColo = true;
                }

                return IsOver(migration);
            },
            LeaveTimeout, "QEMU does not leave the lockstep", token);
        await CleanUpAsync(token);
    }

    /// <summary>
    /// Can be repeated. QEMU's failover turns the triggers off, but does not keep its COLO thread from loading a checkpoint that has
    /// arrived. The memory would then be newer than the disks. So that thread must end first, which the cut connection causes.
    /// </summary>
    /// <exception cref="IOException">The thread has ended only after the failover, or within the load of a checkpoint.</exception>
    public async Task ContinueAsSecondaryAsync(QemuProcess qemu, CancellationToken token)
    {
        await copy.CutConnectionsAsync(token);
        long start = Stopwatch.GetTimestamp();
        while (!qemu.HasLostLockstep && await IsInColoAsync(token) && Stopwatch.GetElapsedTime(start) < ThreadEndTimeout)
        {
            await Task.Delay(Poll, token);
        }

        // QEMU resumes the guest only after a complete load, or after the failover.
        if (!(await monitor.RunAsync("query-status", null, token))["running"].IsTrue && !new CheckpointLog(directory).ShowsNoOpenLoad)
        {
            throw new IOException("QEMU may have loaded only a part of the last checkpoint, so its memory may not match the disks");
        }

        // After a failover, QEMU answers only when the thread has ended and has sent its event.
        await monitor.TryRunAsync("x-colo-lost-heartbeat", null, token);
        await UntilAsync(async () => !await IsInColoAsync(token), LeaveTimeout, "QEMU does not leave the lockstep", token);
        if (qemu.WasLockstepInterrupted)
        {
            throw new IOException("QEMU may have loaded a checkpoint during the takeover, so its memory may not match the disks");
        }

        await CleanUpAsync(token);
    }

    /// <summary>A qcow image prevents a migration, and so the next protection. QEMU may still be committing the empty image.</summary>
    public async Task RemoveTriggersAsync(CancellationToken token)
    {
        await UntilAsync(async () => await RemoveTriggerDrivesAsync(token) == 0, LeaveTimeout, "QEMU does not remove the triggers", token);
        for (int i = 0; i < machine.OwnDisks.Count; i++)
        {
            await monitor.TryRunAsync("blockdev-del", new() { ["node-name"] = $"trigger-export{i}" }, token);
        }
    }

    /// <summary>QMP cannot remove what -drive has added, and the human monitor reports errors only as text.</summary>
    /// <returns>The number of drives that were found.</returns>
    private async Task<int> RemoveTriggerDrivesAsync(CancellationToken token)
    {
        string[] drives = [.. NamesIn(await monitor.RunAsync("query-block", null, token), "device", prefix: "trigger")];
        foreach (string id in drives)
        {
            await monitor.RunAsync("human-monitor-command", new() { ["command-line"] = $"drive_del {id}" }, token);
        }

        return drives.Length;
    }

    private async Task AddComparisonAsync(int i, bool comparesPackets, CancellationToken token)
    {
        foreach (string name in HolderProgram.Sockets)
        {
            await AddSocketAsync($"{Holder}{name}{i}", Unix($"{name}{i}"), new() { ["server"] = true, ["wait"] = false }, token);
        }

        await AddObjectAsync("iothread", $"{Pair}thread{i}", [], token);
        JsonObject compare = new()
        {
            ["primary_in"] = $"{Holder}{HolderProgram.ToCompare}{i}",
            ["secondary_in"] = $"{Remote}output{i}",
            ["outdev"] = $"{Holder}{HolderProgram.Compared}{i}",
            ["iothread"] = $"{Pair}thread{i}",
            ["compare_timeout"] = comparesPackets ? CompareMilliseconds : PacketHold.InitialMilliseconds,
            ["expired_scan_cycle"] = ScanMilliseconds,
            [HasHeader] = machine.HasOffloads(machine.Networks[i]),
        };
        if (!comparesPackets)
        {
            // A comparison releases nothing while its secondary is silent. It requests a checkpoint instead, which releases everything.
            compare["secondary_in"] = $"{Pair}silent{i}";
            await AddSocketAsync($"{Pair}silent{i}", Unix($"silent{i}"), new() { ["server"] = true, ["wait"] = false }, token);
        }

        await AddObjectAsync("colo-compare", $"{Pair}compare{i}", compare, token);
    }

    /// <summary>Without a comparison, the secondary VM gets no requests. The next checkpoint would discard its work on them.</summary>
    private async Task AddFiltersAsync(int i, bool comparesPackets, CancellationToken token)
    {
        if (comparesPackets)
        {
            await AddFilterAsync("filter-mirror", $"{Pair}filter-mirror{i}", i, "tx", ("outdev", $"{Remote}input{i}"), token);
        }

        // The second filter drops each frame while no holder is connected.
        await AddFilterAsync("filter-redirector", $"{Pair}release{i}", i, "rx", ("indev", $"{Holder}{HolderProgram.Released}{i}"), token);
        await AddFilterAsync("filter-redirector", $"{Pair}filter-hold{i}", i, "rx", ("outdev", $"{Holder}{HolderProgram.Held}{i}"), token);
    }

    /// <summary>
    /// QEMU frees the timer of a comparison without waiting for a scan that runs, and could crash then. The new cycle applies after the
    /// next scan, and QEMU does not report that one.
    /// </summary>
    private async Task StopScansAsync(CancellationToken token)
    {
        for (int i = 0; i < machine.Networks.Count; i++)
        {
            JsonObject cycle = new() { ["path"] = $"{Pair}compare{i}", ["property"] = "expired_scan_cycle", ["value"] = NeverMilliseconds };
            await monitor.TryRunAsync("qom-set", cycle, token);
        }

        await Task.Delay(LastScanTime, token);
    }

    private async Task CleanUpAsync(CancellationToken token)
    {
        await RemoveObjectsAsync(Pair, token);
        foreach (string id in NamesIn(await monitor.RunAsync("query-chardev", null, token), "label", Pair))
        {
            await monitor.RunAsync("chardev-remove", new() { ["id"] = id }, token);
        }

        // A checkpoint or the end of the copy may have left the VM stopped.
        await UntilAsync(() => monitor.TryRunAsync("cont", null, token), LeaveTimeout, "the VM does not resume", token);
    }

    private async Task RemoveObjectsAsync(string prefix, CancellationToken token)
    {
        QmpValue objects = await monitor.RunAsync("qom-list", new() { ["path"] = "/objects" }, token);
        foreach (string id in NamesIn(objects, "name", prefix))
        {
            await monitor.RunAsync("object-del", new() { ["id"] = id }, token);
        }
    }

    private Task UntilConnectedAsync(string prefix, TimeSpan timeout, string failure, CancellationToken token) => UntilAsync(
        async () => !(await monitor.RunAsync("query-chardev", null, token)).Items
            .Any(device => device["label"].Text.StartsWith(prefix, StringComparison.Ordinal)
                && device["filename"].Text.StartsWith("disconnected:", StringComparison.Ordinal)),
        timeout, failure, token);

    private async Task<bool> IsInColoAsync(CancellationToken token) =>
        (await monitor.RunAsync("query-colo-status", null, token))["mode"].Text != "none";

    private Task<QmpValue> AddSocketAsync(string id, JsonObject address, JsonObject settings, CancellationToken token)
    {
        settings["addr"] = address;
        settings["nodelay"] = (string?)address["type"] == "inet";
        JsonObject backend = new() { ["type"] = "socket", ["data"] = settings };
        return monitor.RunAsync("chardev-add", new() { ["id"] = id, ["backend"] = backend }, token);
    }

    private async Task<string> AddNullAsync(string id, CancellationToken token)
    {
        await monitor.RunAsync(
            "chardev-add", new() { ["id"] = id, ["backend"] = new JsonObject { ["type"] = "null", ["data"] = new JsonObject() } }, token);
        return id;
    }

    /// <param name="queue">tx: packets for the guest. rx: packets of the guest.</param>
    private Task<QmpValue> AddFilterAsync(
        string type, string id, int network, string queue, (string Name, string Id) device, CancellationToken token)
    {
        JsonObject filter = new()
        {
            ["netdev"] = $"net{machine.NumberOfCard(network)}",
            ["queue"] = queue,
            [device.Name] = device.Id,
            [HasHeader] = machine.HasOffloads(machine.Networks[network]),
        };
        return AddObjectAsync(type, id, filter, token);
    }

    private Task<QmpValue> AddObjectAsync(string type, string id, JsonObject properties, CancellationToken token)
    {
        (properties["qom-type"], properties["id"]) = (type, id);
        return monitor.RunAsync("object-add", properties, token);
    }

    private static IEnumerable<string> NamesIn(QmpValue list, string field, string prefix) => list.Items
        .Select(item => item[field].Text).Where(name => name.StartsWith(prefix, StringComparison.Ordinal))
        .Order(StringComparer.Ordinal);

    private static JsonObject Tcp(string address, int port) =>
        new() { ["type"] = "inet", ["data"] = new JsonObject { ["host"] = address, ["port"] = $"{port}" } };

    private static JsonObject Unix(string name) => new() { ["type"] = "unix", ["data"] = new JsonObject { ["path"] = name + ".sock" } };
}
