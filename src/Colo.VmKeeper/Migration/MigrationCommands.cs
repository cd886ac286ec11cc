using System.Net;

namespace Colo.VmKeeper;

/// <summary>The QMP commands of a live migration.</summary>
internal sealed class MigrationCommands(QmpClient monitor, VmDirectory directory)
{
    /// <summary>QEMU pauses the guest as soon as the rest fits into its limit. A quiet guest needs little time.</summary>
    private const int ShortLastPassMilliseconds = 30;

    /// <summary>A guest that has not converged after this many passes gets the longest limit.</summary>
    private const int PassesWithShortLimit = 5;

    private const int BytesPerMegabit = 125_000;

    /// <summary>The last pass flushes the disks, which may have to fail over first.</summary>
    private static readonly TimeSpan CancelTimeout = TimeSpan.FromMinutes(2);

    private readonly MemoryCopy copy = new(monitor, directory);

    public QmpClient Monitor => monitor;

    /// <param name="state">The answer to query-migrate on the source.</param>
    public static MigrationReport ProgressOf(QmpValue state)
    {
        QmpValue ram = state["ram"];
        return new()
        {
            TotalBytes = ram["total"].OptionalNumber ?? 0,
            RemainingBytes = ram["remaining"].OptionalNumber ?? 0,
            BytesPerSecond = long.CreateSaturating((ram["mbps"].OptionalFraction ?? 0) * BytesPerMegabit),
            DirtyBytesPerSecond = ram["dirty-pages-rate"].OptionalNumber * ram["page-size"].OptionalNumber ?? 0,
            ThrottlePercent = state["cpu-throttle-percentage"].OptionalNumber ?? 0,
        };
    }

    public static TimeSpan TimeIn(QmpValue state, string name) =>
        TimeSpan.FromMilliseconds(uint.CreateSaturating(state[name].OptionalNumber ?? 0));

    /// <summary>On the target. Can be repeated.</summary>
    public async Task<VmEndpoint> ListenAsync(string address, VmOrder order, CancellationToken token)
    {
        VmEndpoint endpoint = MemoryCopy.NewEndpoint(address, order);
        await copy.PrepareAsync(endpoint, "server", isLockstep: false, token);
        return endpoint;
    }

    /// <summary>On the target.</summary>
    /// <exception cref="IOException">The copy has failed.</exception>
    public async Task<bool> HasArrivedAsync(CancellationToken token)
    {
        QmpValue state = await copy.QueryAsync(token);
        return state["status"].OptionalText == "failed" ? throw MemoryCopy.FailureOf(state) : state["status"].OptionalText == "completed";
    }

    /// <summary>On the source. Begins to copy the memory.</summary>
    public async Task BeginAsync(VmOrder order, CancellationToken token)
    {
        IPEndPoint address = MemoryCopy.AddressOf(order.Secondary, packetPorts: 0);
        await copy.PrepareAsync(order.Secondary, "client", isLockstep: false, token);
        await LimitAsync(order, passes: 0, token);
        await MemoryChannel.SendAsync(monitor, address, relay: order.Secondary.RelayAddress.Length > 0 ? directory : null, token);
    }

    /// <summary>On the source. Sends the last pass when QEMU has paused the guest for it.</summary>
    /// <returns>The answer to query-migrate.</returns>
    /// <exception cref="IOException">The copy has failed, or must be cancelled.</exception>
    public async Task<QmpValue> AdvanceAsync(VmOrder order, VmFirmware firmware, CancellationToken token)
    {
        QmpValue state = await copy.QueryAsync(token);
        switch (state["status"].OptionalText)
        {
            case "pre-switchover" when await firmware.HasFlashChangedAsync(monitor, token):
                throw new IOException($"{VmFirmware.FlashChanged}. Repeat the migration");
            case "pre-switchover" when order is not { Goal: VmGoal.Migrate, IsStale: false }:
                throw new IOException("a keeper was restarting or did not answer at the last pass");
            case "pre-switchover":
                await copy.SendLastPassAsync(token);
                break;
            case "active" when order.Goal == VmGoal.Migrate:
                await LimitAsync(order, state["ram"]["dirty-sync-count"].OptionalNumber ?? 0, token);
                break;
            case "completed" when (await monitor.RunAsync("query-status", null, token))["running"].IsTrue:
                // That is the result of an earlier copy.
                throw new IOException("the keeper has restarted before the copy began");
            case not "completed" when MemoryCopy.IsOver(state):
                throw MemoryCopy.FailureOf(state);
        }

        return state;
    }

    /// <summary>On the source. Can be repeated. QEMU resumes the guest by itself, unless the copy is complete.</summary>
    /// <returns>True if the copy is complete.</returns>
    public async Task<bool> CancelAsync(CancellationToken token)
    {
        await copy.CutConnectionsAsync(token);
        QmpValue state = default;
        await MemoryCopy.UntilAsync(
            async () =>
            {
                await monitor.TryRunAsync("migrate_cancel", null, token);
                state = await copy.QueryAsync(token);

                // QEMU cannot cut its TLS handshake. That ends with the target, which the record drops only after this.
                return MemoryCopy.IsOver(state) || (state["status"].OptionalText == "cancelling"
                    && (await monitor.RunAsync("query-status", null, token))["running"].IsTrue);
            },
            CancelTimeout, "QEMU does not end the migration", token);
        return state["status"].OptionalText == "completed";
    }

    private static int MaxPauseOf(VmOrder order) =>
        order.MaxPause is { } pause ? (int)pause.ToTimeSpan().TotalMilliseconds : MemoryCopy.LongestLastPassMilliseconds;

    private Task LimitAsync(VmOrder order, long passes, CancellationToken token) => copy.LimitAsync(
        Math.Min(order.MaxBytesPerSecond > 0 ? order.MaxBytesPerSecond : long.MaxValue, MemoryCopy.UnlimitedBytesPerSecond),
        Math.Min(passes <= PassesWithShortLimit ? ShortLastPassMilliseconds : int.MaxValue, MaxPauseOf(order)), token);
}
