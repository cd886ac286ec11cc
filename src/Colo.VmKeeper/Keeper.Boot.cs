using Colo.Contracts;

namespace Colo.VmKeeper;

// Observes the guest's boots without its agent.
internal sealed partial class Keeper
{
    /// <summary>Null until the first sample of this boot.</summary>
    private volatile ActivityProbe? probe;

    private ConsoleHistory History => LazyInitializer.EnsureInitialized(ref field, () => new(directory.Qemu));

    private DiskGrowth Growth => field ??= new(Machine, options.Token, log);

    private async Task WatchBootsAsync(CancellationToken stop)
    {
        qemu.OnGuestReset = () =>
        {
            probe = null;
            History.NoteReset();
        };
        while (true)
        {
            await Task.Delay(ActivityProbe.Interval, stop);
            try
            {
                if (own is { IsSecondary: false, State: VmState.Running or VmState.Protected } && qemu.Monitor is { IsBusy: false } monitor)
                {
                    await (probe ??= new(Machine.Firmware, log)).SampleAsync(monitor, stop);
                }
            }
            catch (IOException)
            {
                // The steps deal with a QEMU that fails. One that lacks a command gives no verdict.
            }
        }
    }

    private void DescribeBoots(VmOrder received, VmReport report) =>
        (report.Activity, report.Console) = (probe?.Activity ?? GuestActivity.Unspecified, History.Exchange(received, report.State));
}
