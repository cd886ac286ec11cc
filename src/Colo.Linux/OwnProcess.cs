using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

public static class OwnProcess
{
    /// <summary>Starts this program again with the same arguments and process ID. No thread and no memory survives.</summary>
    /// <exception cref="IOException">The program could not be started. Otherwise this method does not return.</exception>
    public static void Restart()
    {
        // The last argument ends with a NUL too.
        string[] arguments = File.ReadAllText("/proc/self/cmdline").Split('\0')[..^1];
        _ = Libc.Execv(Environment.ProcessPath!, [.. arguments, null]);
        throw new IOException($"restarting {Environment.ProcessPath}: {Marshal.GetLastPInvokeErrorMessage()}");
    }
}
