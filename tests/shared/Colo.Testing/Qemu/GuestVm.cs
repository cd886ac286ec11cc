using System.Diagnostics;
using System.Globalization;

namespace Colo.Testing.Qemu;

/// <summary>
/// An emulated QEMU guest whose only disk is an NBD export. It holds its I/O while the server is down (reconnect-delay), and stops on a
/// write error (werror=stop). Disposing it kills it.
/// </summary>
public sealed class GuestVm : IAsyncDisposable
{
    /// <summary>A hang detector for each step of the guest, generous enough for an emulated machine on a busy host.</summary>
    private static readonly TimeSpan StepTimeout = TimeSpan.FromMinutes(4);

    private readonly RunningTool qemu;

    private GuestVm(RunningTool qemu) => this.qemu = qemu;

    /// <summary>The output of the serial console.</summary>
    public string Console => qemu.Output;

    /// <param name="files">How many files the guest writes before it verifies and powers off.</param>
    public static GuestVm Start(GuestInitramfs boot, string nbdSocket, string export, int files)
    {
        // On a busy host, the check of the timer fails and the kernel panics.
        string append = string.Create(CultureInfo.InvariantCulture, $"console=ttyS0 quiet no_timer_check panic=-1 guest.files={files}");
        return new GuestVm(RunningTool.Start(
            "qemu-system-x86_64",
            [
                "-M", "pc", "-accel", "tcg", "-m", "256", "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-serial",
                "stdio",
                "-kernel", boot.KernelPath, "-initrd", boot.InitramfsPath, "-append", append,
                "-blockdev", $"driver=nbd,node-name=disk,server.type=unix,server.path={nbdSocket},export={export},reconnect-delay=120",
                "-device", "virtio-blk-pci,drive=disk,werror=stop,rerror=stop",
            ]));
    }

    /// <summary>Waits until the guest prints the line. Throws at once if the guest fails or QEMU exits.</summary>
    public async Task WaitForAsync(string line)
    {
        long start = Stopwatch.GetTimestamp();
        while (!Console.Contains("GUEST " + line, StringComparison.Ordinal))
        {
            bool ended = qemu.Process.HasExited && !Console.Contains("GUEST " + line, StringComparison.Ordinal);
            if (ended || Console.Contains("GUEST failed", StringComparison.Ordinal) || Stopwatch.GetElapsedTime(start) > StepTimeout)
            {
                throw new InvalidOperationException($"the guest never printed '{line}'\n{Console}\n{qemu.Error}");
            }

            await Task.Delay(50);
        }
    }

    public async Task WaitForPowerOffAsync() => (await qemu.WaitAsync(StepTimeout)).EnsureSuccess();

    public ValueTask DisposeAsync() => qemu.DisposeAsync();
}
