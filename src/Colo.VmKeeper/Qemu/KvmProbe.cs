using System.ComponentModel;
using System.Diagnostics;

namespace Colo.VmKeeper;

/// <summary>
/// Runs a tiny guest with KVM. A /dev/kvm that opens proves nothing: another hypervisor may own the processor, and the KVM of some cloud
/// machines emulates too few instructions for a boot loader.
/// </summary>
internal static class KvmProbe
{
    public const string Verb = "check-kvm";

    /// <summary>The device isa-debug-exit makes this of the value 0x2a.</summary>
    private const int SuccessCode = 85;

    private const int MaxReasonLength = 200;

    /// <summary>The guest needs milliseconds. A node that is only busy must not lose KVM.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    /// <summary>The end of the firmware, from 0xfff80. The processor starts at the last 16 bytes.</summary>
    private static readonly (int Offset, string Bytes)[] Guest =
    [
        (0x80, "2e0f0116c0ff"), // lgdt cs:[0xffc0]
        (0x86, "b801000f01f0"), // mov ax, 1; lmsw ax
        (0x8c, "66ea94ff0f000800"), // jmp 8:0xfff94, into protected mode
        (0x94, "66b810008ed0bc00800000"), // mov ax, 16; mov ss, ax; mov esp, 0x8000
        (0x9f, "9c0e68a7ff0f00cf"), // pushf; push cs; push 0xfffa7; iret, which KVM's instruction emulator lacks in this mode
        (0xa7, "b02ae6f4f4"), // mov al, 0x2a; out 0xf4, al; hlt
        (0xc0, "1700c0ff0f00"), // the limit and address of the descriptor table, in its unused first entry
        (0xc8, "ffff0000009bcf00ffff00000093cf00"), // a code and a data segment of 4 GiB
        (0xf0, "eb8e"), // jmp 0xff80
    ];

    /// <summary>Prints the result, and returns the exit code.</summary>
    public static async Task<int> RunCommandAsync(string qemu)
    {
        // A container's root may be read-only.
        string? fault = await FindFaultAsync(qemu, "/dev/shm", CancellationToken.None);
        await Console.Out.WriteLineAsync(fault is null ? "KVM runs a guest" : $"KVM cannot run a guest: {fault}");
        return fault is null ? 0 : 1;
    }

    /// <summary>Only a repeated fault counts, because a stall or a lack of memory would cost the VM its KVM until it boots again.</summary>
    /// <returns>Why KVM cannot run a guest, or null.</returns>
    public static async Task<string?> FindFaultAsync(string qemu, string scratchDirectory, CancellationToken token) =>
        await TryAsync(qemu, scratchDirectory, token) is null ? null : await TryAsync(qemu, scratchDirectory, token);

    /// <summary>After such a line, QEMU prints the registers and pauses the guest.</summary>
    public static bool ReportsFailure(string line) =>
        line.StartsWith("KVM", StringComparison.Ordinal) || line.StartsWith("error: kvm run failed", StringComparison.Ordinal);

    private static async Task<string?> TryAsync(string qemu, string scratchDirectory, CancellationToken token)
    {
        string firmware = Path.Combine(scratchDirectory, $"kvm-probe-{Guid.NewGuid():N}");
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(Timeout);
        try
        {
            await File.WriteAllBytesAsync(firmware, Firmware(), token);
            return await RunAsync(qemu, firmware, limit.Token) is { } fault ? Printable.Of(fault, MaxReasonLength) : null;
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return $"a test guest did not end within {Timeout.TotalSeconds} s";
        }
        catch (Win32Exception e)
        {
            return e.Message;
        }
        finally
        {
            File.Delete(firmware);
        }
    }

    private static async Task<string?> RunAsync(string qemu, string firmware, CancellationToken token)
    {
        string[] arguments =
        [
            "-accel", "kvm", "-machine", "pc", "-m", "2", "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none",
            "-bios", Path.GetFileName(firmware), "-device", "isa-debug-exit,iobase=0xf4",
        ];
        using Process process = Process.Start(new ProcessStartInfo(qemu, arguments)
        {
            UseShellExecute = false,
            RedirectStandardError = true,
            WorkingDirectory = Path.GetDirectoryName(firmware),
        })!;
        try
        {
            string? firstError = null;
            while (await process.StandardError.ReadLineAsync(token) is { } line)
            {
                if (ReportsFailure(line))
                {
                    return line;
                }

                firstError ??= line.Contains("warning:", StringComparison.Ordinal) ? null : line.Split("-accel kvm: ")[^1];
            }

            await process.WaitForExitAsync(token);
            return process.ExitCode == SuccessCode ? null : firstError ?? $"a test guest has ended with code {process.ExitCode}";
        }
        finally
        {
            process.Kill(entireProcessTree: true);
        }
    }

    private static byte[] Firmware()
    {
        byte[] image = new byte[64 << 10];
        foreach ((int offset, string bytes) in Guest)
        {
            Convert.FromHexString(bytes).CopyTo(image, 0xff00 + offset);
        }

        return image;
    }
}
