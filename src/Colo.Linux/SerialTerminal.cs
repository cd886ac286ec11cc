using System.Diagnostics;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>Connects this process's terminal to a guest's serial port, for coloctl and colo-vm-keeper.</summary>
public static class SerialTerminal
{
    /// <summary>Ctrl-], as in telnet and virsh.</summary>
    private const byte Leave = 0x1d;

    /// <returns>True if the user has left, and false if the other side has closed the connection.</returns>
    public static async Task<bool> RunAsync(Stream guest, CancellationToken token)
    {
        // Console's own streams would read whole lines.
        await using FileStream input = new(new SafeFileHandle(0, ownsHandle: false), FileAccess.Read, bufferSize: 0);
        await using Stream output = Console.OpenStandardOutput();
        await Console.Error.WriteLineAsync("Connected to the serial port. Ctrl-] leaves.");
        await SetAsync("raw", "-echo");
        try
        {
            Task keys = Task.Run(() => SendKeysAsync(input, guest, token), token);
            await Task.WhenAny(Task.Run(() => guest.CopyToAsync(output, token), token), keys);
            return keys.IsCompletedSuccessfully || token.IsCancellationRequested;
        }
        finally
        {
            await SetAsync("sane");
        }
    }

    private static async Task SendKeysAsync(Stream input, Stream guest, CancellationToken token)
    {
        byte[] keys = new byte[1024];
        for (int leaveAt = -1; leaveAt < 0 && await input.ReadAsync(keys, token) is > 0 and var length;)
        {
            leaveAt = Array.IndexOf(keys, Leave, 0, length);
            await guest.WriteAsync(keys.AsMemory(0, leaveAt < 0 ? length : leaveAt), token);
        }
    }

    private static async Task SetAsync(params string[] settings)
    {
        if (Console.IsInputRedirected)
        {
            return;
        }

        // .NET resets the terminal when a child that shares it exits, so this child gets the terminal by its name.
        using Process stty = Process.Start(new ProcessStartInfo("stty", ["-F", new FileInfo("/proc/self/fd/0").LinkTarget!, .. settings])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        string error = await stty.StandardError.ReadToEndAsync(CancellationToken.None);
        await stty.WaitForExitAsync(CancellationToken.None);
        if (stty.ExitCode != 0)
        {
            throw new IOException(error.Trim());
        }
    }
}
