namespace Colo.VmKeeper;

/// <summary>Observes the guest's boots without its agent.</summary>
internal sealed class BootWatch(KeptVm vm)
{
    private readonly ConsoleHistory history = new(vm.Directory.Qemu);

    /// <summary>Null until the first sample of this boot.</summary>
    private volatile ActivityProbe? probe;
    private long writtenBytes;

    public async Task RunAsync(CancellationToken stop)
    {
        vm.Qemu.OnGuestReset = () =>
        {
            probe = null;
            history.NoteReset();
        };
        while (true)
        {
            await Task.Delay(ActivityProbe.Interval, stop);
            try
            {
                if (vm.Own is { IsSecondary: false, State: VmState.Running or VmState.Protected }
                    && vm.Qemu.Monitor is { IsBusy: false } monitor)
                {
                    await vm.Firmware.FlushAsync(monitor, stop);
                    if (vm.Own.State == VmState.Protected && await vm.Firmware.HasFlashChangedAsync(monitor, stop))
                    {
                        vm.Qemu.HasFlashChanged = true;
                    }

                    await (probe ??= new(vm.Machine.Firmware, vm.Log)).SampleAsync(monitor, stop);
                    Interlocked.Exchange(ref writtenBytes, await CountWrittenBytesAsync(monitor, stop));
                }
            }
            catch (IOException)
            {
                // The steps deal with a QEMU that fails. One that lacks a command gives no verdict.
            }
        }
    }

    public BootReport Describe(bool hasAgentAnswered) => new()
    {
        IsRunning = vm.Own is { IsSecondary: false, State: VmState.Running or VmState.Protected },
        HasAgentAnswered = hasAgentAnswered,
        HasSystem = probe?.HasSystem == true,
        WrittenBytes = Interlocked.Read(ref writtenBytes),
        Console = history.Plain(),
    };

    public void Describe(VmOrder received, VmReport report) =>
        (report.Activity, report.Console) = (probe?.Activity ?? GuestActivity.Unspecified, history.Exchange(received, report.State));

    /// <summary>The firmware's writes to its flash do not count.</summary>
    private async Task<long> CountWrittenBytesAsync(QmpClient monitor, CancellationToken token) =>
        (await monitor.RunAsync("query-blockstats", null, token)).Items
            .Where(drive => vm.Machine.GuestDisks.Any(disk => drive["device"].OptionalText == $"disk-{disk.Name}"))
            .Aggregate(0L, (sum, drive) => sum + (drive["stats"]["wr_bytes"].OptionalNumber ?? 0));
}
