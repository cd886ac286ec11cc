using System.Globalization;

namespace Colo.Contracts;

/// <summary>The files of one instance of a VM. They lie below the agent's socket directory, where the agent finds the keeper.</summary>
public sealed class VmDirectory(string socketDirectory, string vmUid, long token)
{
    /// <summary>
    /// The shell script that runs QEMU, in the container "qemu" or as a local process. Its argument is <see cref="Qemu"/>. It waits until
    /// the keeper has written the command line, and runs it once.
    /// </summary>
    public const string QemuScript =
        """cd "$1" && until [ -e command ]; do sleep 0.05; done && mv command started && { sh started 2>errors; echo $? >exit-code; }""";

    /// <summary>The path of a unix socket has at most 107 bytes, so the name has only the start of the UID.</summary>
    public string Root { get; } = Path.Combine(socketDirectory, "vms", NameOf(vmUid, token));

    public string KeeperSocket => Path.Combine(Root, "keeper.sock");

    /// <summary>The only directory that QEMU needs. It has the monitor, the console, and links to the sockets of the disks.</summary>
    public string Qemu => Path.Combine(Root, "qemu");

    public string ConsoleSocket => Path.Combine(Qemu, "console.sock");

    public string ConsoleLog => Path.Combine(Qemu, "console.log");

    public static string NameOf(string vmUid, long token) =>
        string.Create(CultureInfo.InvariantCulture, $"{vmUid[..Math.Min(8, vmUid.Length)]}-{token}");
}
