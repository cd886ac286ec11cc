using System.Globalization;
using System.Text.Json.Nodes;
using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

/// <summary>Notices a guest that waits in its firmware or sleeps, and wakes the latter. It needs no agent, and serves one boot.</summary>
internal sealed class ActivityProbe(Firmware firmware, ILogger log)
{
    /// <summary>With <see cref="Interval"/>, this outlasts the usual boot menu.</summary>
    public const int SamplesInARow = 4;

    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    /// <summary>The bit PG of the register CR0.</summary>
    private const uint Paging = 1u << 31;

    private (GuestActivity Seen, int Count) run;
    private long diskRequests = -1;
    private bool hasSystem;
    private bool hadVirtioDrivers;

    public bool HasSystem => hasSystem;

    public GuestActivity Activity => run is { Count: >= SamplesInARow, Seen: var seen } ? seen : GuestActivity.Unspecified;

    /// <exception cref="IOException">QEMU has ended, or lacks a command.</exception>
    public async Task SampleAsync(QmpClient monitor, CancellationToken token)
    {
        string status = (await monitor.RunAsync("query-status", null, token))["status"].Text;
        if (status == "suspended")
        {
            Note(GuestActivity.Asleep);
            await WakeAsync(monitor, "system_wakeup", null, token);
        }
        else if (status == "running" && !hasSystem)
        {
            Note(await WaitsInFirmwareAsync(monitor, token) ? GuestActivity.InFirmware : GuestActivity.Unspecified);
        }

        if (status == "running" && hasSystem)
        {
            await SampleSystemAsync(monitor, token);
        }
    }

    /// <summary>The value that follows the name, in the text of `info registers`.</summary>
    private static string Register(string registers, string name) =>
        registers.Split(name, 2) is [_, var rest] ? rest.TrimStart().Split(' ', 2)[0] : "";

    /// <summary>A guest without S3 suspends to idle, which QEMU does not report. Linux resets its virtio devices before that.</summary>
    private async Task SampleSystemAsync(QmpClient monitor, CancellationToken token)
    {
        bool hasDrivers = false;

        // UEFI drives the random-number device also for a guest that has no virtio drivers.
        foreach (QmpValue device in (await monitor.RunAsync("x-query-virtio", null, token)).Items
            .Where(device => device["name"].OptionalText != "virtio-rng").TakeWhile(_ => !hasDrivers))
        {
            QmpValue state = await monitor.RunAsync("x-query-virtio-status", new() { ["path"] = device["path"].Text }, token);
            hasDrivers = state["status"]["statuses"].Items.Any(bit => bit.Text.Contains("DRIVER_OK", StringComparison.Ordinal));
        }

        hadVirtioDrivers |= hasDrivers;
        Note(hadVirtioDrivers && !hasDrivers ? GuestActivity.Asleep : GuestActivity.Unspecified);
        if (run is { Seen: GuestActivity.Asleep, Count: < SamplesInARow })
        {
            // The power button would shut down a guest that has woken meanwhile.
            JsonObject key = new() { ["type"] = "qcode", ["data"] = "ctrl" };
            await WakeAsync(monitor, "send-key", new() { ["keys"] = new JsonArray(key) }, token);
        }
    }

    /// <summary>
    /// An operating system turns paging on. UEFI does so too, but keeps its interrupt table at a low address. Without paging, only the
    /// BIOS's own code segment counts, because a program such as DOS may be all that the guest should run.
    /// </summary>
    private async Task<bool> WaitsInFirmwareAsync(QmpClient monitor, CancellationToken token)
    {
        string registers = (await monitor.RunAsync("human-monitor-command", new() { ["command-line"] = "info registers" }, token)).Text;
        bool isInUefi = firmware == Firmware.Uefi && Register(registers, "IDT=") is { Length: 16 } and ['0', '0', '0', '0', ..];
        hasSystem = !isInUefi
            && uint.TryParse(Register(registers, "CR0="), NumberStyles.HexNumber, CultureInfo.InvariantCulture, out uint cr0)
            && (cr0 & Paging) != 0;
        long before = diskRequests;
        diskRequests = (await monitor.RunAsync("query-blockstats", null, token)).Items.Select(disk => disk["stats"])
            .SelectMany(stats => new[] { stats["rd_operations"], stats["wr_operations"] })
            .Aggregate(0L, (sum, count) => sum + (count.OptionalNumber ?? 0));

        // A BIOS that waits leaves its segment for a moment at each tick of the timer.
        return !hasSystem && diskRequests == before
            && (isInUefi || Register(registers, "CS =") == "f000" || Activity == GuestActivity.InFirmware);
    }

    private Task<QmpValue> WakeAsync(QmpClient monitor, string command, JsonObject? arguments, CancellationToken token)
    {
        if (run.Count == 1)
        {
            log.Wakes();
        }

        return monitor.RunAsync(command, arguments, token);
    }

    private void Note(GuestActivity seen) => run = (seen, seen == run.Seen ? Math.Min(run.Count + 1, SamplesInARow) : 1);
}
